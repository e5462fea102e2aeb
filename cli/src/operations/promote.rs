//! `promote`: shows what a standby has, requests its promotion, and follows it.

use std::time::Duration;

use kube::{
    ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_crds::{KvCluster, KvRestore, restore::StandbyMode, variant_name};
use serde_json::json;

use super::{
    cluster::{FIELD_MANAGER, check_active, label},
    ownership,
    restore::follow::{follow, print_result},
    standby,
    wait::parse_timeout,
};
use crate::{
    connect::{ApiCall, Kubernetes, Scope},
    context::Context,
    error::{Error, ErrorKind, Result},
    fleet::summary::StandbySummary,
    output::{Confirmation, Output, count, escape},
};

const SHOWN_TENANTS: usize = 10;

#[derive(Debug, clap::Args)]
#[command(after_help = "For a planned switchover, first set spec.maintenance.readOnly on the primary KvCluster.")]
pub struct Args {
    /// The standby's KvRestore
    #[arg(value_name = "NAME")]
    standby: String,
    /// Do not wait for the primary to be read-only. Writes that have not reached the standby are lost
    #[arg(long)]
    force: bool,
    /// Show the lag and what may be lost, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Return once the promotion is requested
    #[arg(long)]
    no_wait: bool,
    /// The time to follow the promotion, which then stays requested
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = parse_timeout, conflicts_with = "no_wait")]
    timeout: Duration,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    if context.options.tenant.is_some() {
        return Err(Error::usage("a promotion includes all tenants of the standby; remove -t"));
    }
    let kubernetes = context.kubernetes().await?;
    let output = context.output;
    let mut restore: KvRestore = kubernetes.named_or_only(Some(&args.standby), "the argument NAME").await?;
    let subject = format!("KvRestore {}/{}", kubernetes.namespace, restore.name_any());
    let Some(present) = restore.spec.standby else {
        return Err(Error::conflict(format!(
            "{subject} is not a standby, because it has no spec.standby; `kubectl kv backups` lists the standbys"
        )));
    };
    let cluster: KvCluster = kubernetes.get(&kubernetes.namespace, &restore.spec.cluster_ref.name).await?;
    check(&restore, &subject, &cluster)?;
    if restore.is_completed() {
        return report(&restore, &cluster, output);
    }

    let mode = present.max(if args.force { StandbyMode::Force } else { StandbyMode::Promote });
    let summary = StandbySummary::of(&restore, kubernetes.server_time().await?);
    let effects = if mode == StandbyMode::Force {
        forced_effects(&summary)
    } else {
        planned_effects(&summary)
    };
    output.note(format_args!(
        "{}\n\n{}",
        standby::describe(&summary, SHOWN_TENANTS),
        effects.join("\n")
    ));
    if args.dry_run {
        restore.spec.standby = Some(mode);
        let text = format!("{subject} would have standby: {}; nothing was changed", variant_name(&mode));
        return output.result(&restore, text);
    }
    if mode != present {
        request(kubernetes, &restore, mode, PatchParams::default().dry_run()).await?;
        let manner = if args.force { " by force, which may lose writes" } else { "" };
        args.confirmation.ask(&format!("promote {}{manner}", label(&cluster)))?;
        restore = request(kubernetes, &restore, mode, PatchParams::default()).await?;
        let appliers = Vec::from_iter(ownership::appliers(&restore)).join(" and ");
        if !appliers.is_empty() {
            output.note(format_args!(
                "warning: {subject} is applied by {}: make the same change to spec.standby in its manifest, or the next apply fails",
                escape(&appliers)
            ));
        }
    }
    let announcement = format!("{subject} has standby: {}", variant_name(&restore.spec.standby.unwrap_or(mode)));
    if args.no_wait {
        return output.result(&restore, announcement);
    }
    output.note(format_args!(
        "{announcement}; the promotion stays requested if you stop this command"
    ));
    report(&follow(kubernetes, &restore, args.timeout, output).await?, &cluster, output)
}

/// Fails if the KvRestore neither has promoted this cluster nor can do so.
fn check(restore: &KvRestore, subject: &str, cluster: &KvCluster) -> Result<()> {
    let label = label(cluster);
    if restore.is_completed() {
        if !restore.has_started_in(cluster) {
            return Err(Error::conflict(format!(
                "{subject} has promoted an earlier {label}, not the present one: delete the KvRestore, and create it with standby: Follow"
            )));
        }
        return Ok(());
    }
    if restore.metadata.deletion_timestamp.is_some() {
        return Err(Error::conflict(format!("{subject} is being deleted")));
    }
    if !restore.is_standby_of(cluster) {
        return Err(Error::conflict(format!(
            "{label} does not wait for {subject}: a standby needs a new KvCluster whose spec.initialRestore names it"
        )));
    }
    check_active(cluster)
}

fn planned_effects(standby: &StandbySummary) -> Vec<String> {
    let mut lines = vec!["No write is lost: the promotion waits until the primary is read-only. Keep it so.".to_owned()];
    let writable = standby.loaded.saturating_sub(standby.read_only);
    if writable > 0 {
        lines.push(format!(
            "The backup still shows {}. The promotion waits for spec.maintenance.readOnly on the primary KvCluster.",
            count(writable, "writable tenant")
        ));
    }
    if !standby.current {
        lines.push("The promotion waits until the standby is current. Check the primary and its KvBackup.".to_owned());
    }
    lines
}

fn forced_effects(standby: &StandbySummary) -> Vec<String> {
    let mut lines = vec![match standby.oldest_point {
        Some(point) => format!("Writes to the primary after {point} ({} ago) may be lost.", standby.lag()),
        None => "Writes to the primary after each tenant's recovery point may be lost.".to_owned(),
    }];
    let unloaded = match standby.total.map(|total| total.saturating_sub(standby.loaded)) {
        Some(0) if standby.oldest_point.is_some() => None,
        Some(0) | None => Some("The standby may not have found all tenants.".to_owned()),
        Some(tenants) => Some(format!("The standby has not loaded {}.", count(tenants, "tenant"))),
    };
    lines.extend(unloaded.map(|fact| format!("{fact} If the backup cannot be read, a tenant that is not loaded will be missing.")));
    lines.push("Nothing stops the primary from accepting writes.".to_owned());
    lines
}

/// Sets `spec.standby`. The precondition is the uid, because the status changes while the user reads the question.
async fn request(kubernetes: &Kubernetes, shown: &KvRestore, mode: StandbyMode, mut params: PatchParams) -> Result<KvRestore> {
    let scope = Scope::Namespace(&kubernetes.namespace);
    let name = shown.name_any();
    params.field_manager = Some(FIELD_MANAGER.to_owned());
    let call = ApiCall::new::<KvRestore>("patch", scope).named(&name);
    let call = if params.dry_run { call.dry_run() } else { call };
    let patch = Patch::Merge(json!({"metadata": {"uid": shown.uid()}, "spec": {"standby": mode}}));
    let refusal = match kubernetes.call(&call, kubernetes.api(scope).patch(&name, &params, &patch)).await {
        Err(error) if matches!(error.kind, ErrorKind::Usage | ErrorKind::ConditionFailed) => error,
        result => return result,
    };
    let present: KvRestore = kubernetes.get(&kubernetes.namespace, &name).await?;
    if present.uid() != shown.uid() {
        return Err(Error::conflict(format!(
            "KvRestore {name} was deleted and created again; nothing was changed: repeat the command"
        )));
    }
    // Someone else may have forced the promotion meanwhile.
    if present.spec.standby >= Some(mode) {
        Ok(present)
    } else {
        Err(refusal)
    }
}

fn report(completed: &KvRestore, cluster: &KvCluster, output: Output) -> Result<()> {
    let label = label(cluster);
    if cluster.spec.maintenance.read_only {
        output.note(format_args!(
            "warning: {label} refuses writes: set its spec.maintenance.readOnly to false"
        ));
    }
    let (manner, advice) = match completed.spec.standby {
        Some(StandbyMode::Promote) => ("", "Keep the old primary read-only."),
        Some(StandbyMode::Force) => (" by force", "If the old primary returns, set its spec.maintenance.readOnly."),
        // A follower also completes if `kvbackup` has promoted the cluster directly.
        _ => (", although spec.standby is Follow", "It no longer follows the primary."),
    };
    print_result(completed, &format!("{label} is promoted{manner}"), output)?;
    output.note(advice);
    Ok(())
}
