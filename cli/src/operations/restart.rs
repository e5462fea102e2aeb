//! `restart`: sets `spec.maintenance.restartedAt`, and follows the rollout.

mod progress;

use std::time::Duration;

use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use kube::api::ListParams;
use kvfleet_crds::{KvCluster, names::ClusterNames};
use serde_json::json;

use self::progress::{Rollout, closed_window};
use super::{
    cluster::{self, ClusterApi, check_active, label},
    ownership,
    wait::{Progress, parse_timeout, poll},
};
use crate::{
    context::Context,
    error::{Error, ErrorKind, Result},
    fleet::summary::ClusterSummary,
    output::{Confirmation, Output, count},
};

/// The resolution of `restartedAt` and of a pod's creation time.
const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The KvCluster. Default: the only one in the namespace
    cluster: Option<String>,
    /// Return once the restart is requested
    #[arg(long)]
    no_wait: bool,
    /// The time to follow the rollout, which then continues
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = parse_timeout, conflicts_with = "no_wait")]
    timeout: Duration,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    let kubernetes = context.kubernetes().await?;
    let output = context.output;
    let tenant = cluster::selected_tenant(context).await?;
    let cluster = cluster::select(kubernetes, args.cluster.as_deref(), tenant.as_ref()).await?;
    let api = ClusterApi::new(kubernetes, &cluster);
    check_restartable(&cluster)?;
    let now = api.kubernetes.server_time().await?;
    api.check_spec(&json!({"maintenance": {"restartedAt": now}})).await?;
    if !args.no_wait {
        pods(&api).await?;
    }
    args.confirmation.ask(&describe(&cluster, now))?;

    let (cluster, restarted_at) = request(&api).await?;
    // The value must stay until the rollout ends, which may be after this command.
    if let Err(error) = Box::pin(ownership::release_maintenance(&api)).await {
        output.note(format_args!(
            "warning: cannot give up the ownership of spec.maintenance.restartedAt, so applying another value needs --force-conflicts: \
             {error}"
        ));
    }
    let label = label(&cluster);
    let text = if args.no_wait {
        let window = closed_window(&cluster).map(|window| format!("; it waits for {}", window.description));
        format!("the restart of {label} is requested{}", window.unwrap_or_default())
    } else {
        follow(&api, restarted_at, args.timeout, output).await?;
        format!("all members of {label} have restarted and are ready")
    };
    let result = json!({"namespace": api.namespace, "cluster": api.name, "restartedAt": restarted_at, "completed": !args.no_wait});
    output.result(&result, text)
}

fn check_restartable(cluster: &KvCluster) -> Result<()> {
    check_active(cluster)?;
    let spec = &cluster.spec;
    let label = label(cluster);
    if !spec.maintenance.fenced_members.is_empty() {
        let fenced = spec.maintenance.fenced_members.join(", ");
        return Err(Error::conflict(format!(
            "a rollout of {label} would wait for the fenced {fenced}: clear spec.maintenance.fencedMembers first"
        )));
    }
    if spec.replicas == 1 && spec.storage.is_in_memory() {
        return Err(Error::conflict(format!(
            "{label} has the only copy of its data in memory, which a restart would lose: raise spec.replicas first"
        )));
    }
    Ok(())
}

/// Describes the restart for the confirmation.
fn describe(cluster: &KvCluster, now: Timestamp) -> String {
    let spec = &cluster.spec;
    let members = count(ClusterSummary::of(cluster).desired_members.into(), "member");
    let manner = match spec.replicas {
        ..3 => "with an outage of a few seconds for each",
        _ => "one at a time and the primary last",
    };
    let window = closed_window(cluster).map(|window| format!(", in {}", window.description));
    let scheduled = spec.maintenance.restarted_at.as_ref().filter(|at| at.0 > now);
    let scheduled = scheduled.map(|at| format!(", instead of the restart scheduled for {}", at.0));
    let window = window.unwrap_or_default();
    let scheduled = scheduled.unwrap_or_default();
    format!("restart {members} of {}, {manner}{window}{scheduled}", label(cluster))
}

/// Sets `restartedAt` to the API server's next second, once that has begun. The operator restarts only pods of an earlier second, and
/// ignores a time in the future.
async fn request(api: &ClusterApi<'_>) -> Result<(KvCluster, Timestamp)> {
    let earliest = api.kubernetes.server_time().await?.checked_add(SECOND).map_err(Error::other)?;
    tokio::time::sleep(SECOND).await;
    api.edit(async |cluster, _| {
        check_restartable(cluster)?;
        // Taken after the read, so that the write never lowers the time of a concurrent restart.
        let time = api.kubernetes.server_time().await?.max(earliest);
        let patched = api.patch_maintenance(cluster, &json!({"restartedAt": time})).await?;
        Ok(patched.map(|patched| (patched, time)))
    })
    .await
}

async fn pods(api: &ClusterApi<'_>) -> Result<Vec<Pod>> {
    let members = ListParams::default().labels(&ClusterNames::new(&api.name).selector_text());
    api.kubernetes.list(api.scope(), members).await
}

async fn follow(api: &ClusterApi<'_>, restarted_at: Timestamp, limit: Duration, output: Output) -> Result<()> {
    let rollout = Rollout {
        restarted_at,
        deadline: restarted_at.checked_add(limit).map_err(Error::other)?,
    };
    let followed = poll(output, limit, async || {
        let pods = pods(api).await?;
        rollout.assess(&api.get().await?, &pods)
    });
    let cause = match followed.await {
        Ok(Progress::Done(())) => return Ok(()),
        Ok(Progress::Pending(state)) => format!("timed out ({state})"),
        Err(error) if error.kind == ErrorKind::Denied => error.message,
        Err(error) => return Err(error),
    };
    let message = format!("{cause}; the restart stays requested: follow it with `kubectl kv status`");
    Err(Error::new(ErrorKind::OutcomeUnknown, message))
}
