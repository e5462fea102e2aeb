//! `purge`: requests the destruction of a deleted Tenant's data in `spec.maintenance.purge`, and waits for the operator's result.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvfleet_crds::{KvCluster, cluster::Purge};
use serde_json::json;

use super::{
    cluster::{ClusterApi, check_active, label, select},
    ownership,
    wait::{Progress, parse_timeout, poll},
};
use crate::{
    context::Context,
    error::{Error, ErrorKind, Result},
    fleet::{
        page::age,
        retained::{RetainedData, RetainedSummary},
    },
    output::{self, Confirmation},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The tenant, by its name in the table RETAINED of `kubectl kv status`
    #[arg(value_name = "TENANT")]
    retained: String,
    /// The KvCluster. Default: the only one in the namespace
    cluster: Option<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    /// The time to wait for the operator. The request stays in effect afterwards
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = parse_timeout)]
    timeout: Duration,
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    if context.options.tenant.is_some() {
        return Err(Error::usage(
            "-t selects a Tenant that exists; name the retained tenant with the argument TENANT",
        ));
    }
    let kubernetes = context.kubernetes().await?;
    let cluster = select(kubernetes, args.cluster.as_deref(), None).await?;
    let api = ClusterApi::new(kubernetes, &cluster);
    let name = args.retained.trim();
    check_idle(&cluster, name)?;

    // The request names the data that the user has confirmed, whatever has that name by the time the operator reads it.
    let copies = find(&cluster, name)?;
    let request = Purge {
        tenant: name.to_owned(),
        ids: copies.iter().map(|copy| copy.id.clone()).collect(),
        requested_at: Time(kubernetes.server_time().await?),
    };
    api.check_spec(&json!({"maintenance": {"purge": request}})).await?;
    let subject = format!("tenant {name} of {}", label(&cluster));
    let data = copies.iter().map(describe).collect::<Vec<_>>().join(", and ");
    args.confirmation.ask(&format!("destroy the retained data of {subject}: {data}"))?;

    let request = submit(&api, request).await?;
    let ended = poll(context.output, args.timeout, async || refusal_of(&api.get().await?, &request)).await;
    // A manifest that sets `maintenance` must not conflict with the plugin. The result does not depend on this.
    let _ = ownership::release_maintenance(&api).await;
    let unknown = |cause: &str| {
        let message = format!("{cause}; the purge of {subject} may still take effect: see `kubectl kv status`");
        Error::new(ErrorKind::OutcomeUnknown, message)
    };
    match ended.map_err(|error| unknown(&error.message))? {
        Progress::Done(None) => {
            let result = json!({"namespace": api.namespace, "cluster": api.name, "tenant": name, "purged": copies});
            context.output.result(&result, format!("purged {subject}"))
        }
        Progress::Done(Some(refusal)) => Err(Error::conflict(format!("{subject} is not purged: {refusal}"))),
        Progress::Pending(state) => Err(unknown(&format!("timed out ({state})"))),
    }
}

/// Fails if the operator would defer the request, or if that would replace the pending one for another tenant.
fn check_idle(cluster: &KvCluster, name: &str) -> Result<()> {
    check_active(cluster)?;
    match cluster.pending_purge().filter(|pending| pending.tenant != name) {
        Some(pending) => Err(Error::conflict(format!(
            "the purge of tenant {} is pending; wait for it, or remove spec.maintenance.purge from {}",
            pending.tenant,
            label(cluster)
        ))),
        None => Ok(()),
    }
}

/// Returns the tenant's entries in status. There are several if old volumes have brought back a copy on another shard.
fn find(cluster: &KvCluster, name: &str) -> Result<Vec<RetainedData>> {
    let retained = cluster.status.as_ref().map(RetainedSummary::of).unwrap_or_default();
    let copies: Vec<_> = retained.tenants.iter().filter(|data| data.name == name).cloned().collect();
    if !copies.is_empty() {
        return Ok(copies);
    }

    let remedy = match retained.unlisted {
        0 if retained.tenants.is_empty() => "data is retained only from a few seconds after its Tenant is deleted".to_owned(),
        0 => output::alternatives(name, retained.tenants.into_iter().map(|data| data.name)),
        unlisted => format!(
            "it omits the {unlisted} smallest. To destroy one of those, create its Tenant again with `deletionPolicy: Delete`, and delete \
             it once it is Ready"
        ),
    };
    Err(Error::not_found(format!(
        "the status of {} lists no retained tenant {name:?}; {remedy}",
        label(cluster)
    )))
}

fn describe(data: &RetainedData) -> String {
    format!(
        "{} of Tenant {}, retained for {}",
        output::bytes(data.bytes),
        data.owner,
        age(data.since)
    )
}

/// Writes the request, and returns it as written.
async fn submit(api: &ClusterApi<'_>, request: Purge) -> Result<Purge> {
    api.edit(async |cluster, _| {
        check_idle(cluster, &request.tenant)?;
        let mut request = request.clone();
        // Times have whole seconds, and the operator does not repeat a request that already has a result.
        let last = cluster.status.as_ref().and_then(|status| status.purge.as_ref());
        if last.is_some_and(|last| last.request == request) {
            request.requested_at.0 += Duration::from_secs(1);
        }
        let written = api.patch_maintenance(cluster, &json!({"purge": request})).await?;
        Ok(written.map(|_| request))
    })
    .await
}

/// Ends with the operator's refusal, or with `None` if the data is gone.
fn refusal_of(cluster: &KvCluster, request: &Purge) -> Result<Progress<Option<String>>> {
    let result = cluster.status.as_ref().and_then(|status| status.purge.as_ref());
    if let Some(result) = result.filter(|result| result.request == *request) {
        return Ok(Progress::Done(result.refusal.clone()));
    }
    if cluster.spec.maintenance.purge.as_ref() != Some(request) {
        return Err(Error::conflict("spec.maintenance.purge was changed"));
    }
    Ok(Progress::Pending("waiting for the operator, which needs all shards".to_owned()))
}
