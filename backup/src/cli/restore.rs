//! `kvbackup restore`.

use std::time::Duration;

use kvfleet_api::backup::{CONSENT_VARIABLE, JobConsent, POD_UID_VARIABLE, StandbyReport};
use kvfleet_identity::Role;

use super::{
    report::{ReportArguments, Stop},
    source::SourceArguments,
    values,
};
use crate::{
    catalog::Scope,
    error::Result,
    members::{MemberOptions, Members},
    progress::{self, Progress},
    recovery,
    restore::{
        self, Claim, RestoreOptions, TenantMapping,
        standby::{self, Mode, StandbyOptions},
    },
    transfer,
};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Restore this tenant, under its name or into the existing tenant TARGET. Repeatable. Default: all that existed at --time
    #[arg(long, value_name = "NAME[=TARGET]", value_delimiter = ',')]
    tenant: Vec<String>,
    /// Restore the newest recovery point at or before this time, such as 2026-12-01T09:30:00Z. Default: the newest one
    #[arg(long, value_name = "RFC3339")]
    time: Option<String>,
    /// Replace the records of tenants that are not empty. The value is the id of the target cluster
    #[arg(long, value_name = "CLUSTER_ID")]
    overwrite: Option<String>,
    // The operator sets this as a variable, which an image of an earlier release ignores.
    /// The limits of --overwrite in a Job
    #[arg(long, env = CONSENT_VARIABLE, value_parser = parse_consent, hide = true, conflicts_with = "dry_run")]
    consent: Option<JobConsent>,
    /// The uid of the Job's pod, which the operator must approve
    #[arg(long, env = POD_UID_VARIABLE, hide = true)]
    pod_uid: Option<String>,
    /// The id of this restore. A later run with the same id skips the tenants that are committed. Default: a random one, or
    /// `standby` with --standby
    #[arg(long, value_name = "ID")]
    transfer: Option<String>,
    /// Check the targets and verify the backup, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Keep the cluster as a standby of the cluster --cluster-id, or promote it
    #[arg(long, value_name = "MODE", ignore_case = true, requires = "cluster_id")]
    #[arg(conflicts_with_all = ["tenant", "time", "overwrite", "dry_run"])]
    standby: Option<Mode>,
    /// The interval at which a standby compares its records with the backup
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = values::period, requires = "standby")]
    verify_interval: Duration,
    #[command(flatten)]
    source: SourceArguments,
    #[command(flatten)]
    members: MemberOptions,
    #[command(flatten)]
    report: ReportArguments,
}

fn parse_consent(text: &str) -> serde_json::Result<JobConsent> {
    serde_json::from_str(text)
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    if let Some(mode) = arguments.standby {
        return Box::pin(run_standby(&arguments, mode)).await;
    }
    let verb = if arguments.dry_run { "Would restore" } else { "Restored" };
    let claim_and_restore = async |progress: &Progress, stop: Stop| {
        let members = Members::new(&arguments.members, Role::Transfer)?;
        let transfer = arguments.transfer.as_deref().map_or_else(transfer::random_id, transfer::parse_id)?;
        let claim = Claim::new(&members, &transfer, arguments.consent.as_ref(), arguments.pod_uid.as_deref());
        let claim = tokio::select! {
            claim = Box::pin(claim) => claim?,
            () = stop.clone() => return Err(progress::interrupted("nothing was changed")),
        };
        Box::pin(run_claimed(&arguments, &members, claim, progress, stop)).await
    };
    arguments.report.run(verb, Progress::default(), claim_and_restore).await
}

/// Reads the flags that the claim does not need. Every check belongs here or later, so that its refusal uses up the consent.
async fn run_claimed(arguments: &Arguments, members: &Members, claim: Claim<'_>, progress: &Progress, stop: Stop) -> Result<()> {
    let options = RestoreOptions {
        tenants: TenantMapping::parse_all(&arguments.tenant)?,
        time_ms: recovery::parse_time(arguments.time.as_deref())?,
        overwrite: arguments.overwrite.clone(),
        transfer: claim.transfer().to_owned(),
        is_new: arguments.transfer.is_none(),
        source: arguments.source.location(),
        dry_run: arguments.dry_run,
        temp: arguments.source.temp_space()?,
    };
    let names: Vec<_> = options.tenants.iter().map(|mapping| mapping.source.clone()).collect();
    let open = arguments
        .source
        .open(Scope::new(&names, options.time_ms), progress.findings.clone());
    restore::run(open, members, &claim, &options, progress, stop).await
}

async fn run_standby(arguments: &Arguments, mode: Mode) -> Result<()> {
    let follow = async |progress: &Progress, stop| {
        let options = StandbyOptions {
            mode,
            transfer: transfer::parse_id(arguments.transfer.as_deref().unwrap_or("standby"))?,
            verify_interval: arguments.verify_interval,
            temp: arguments.source.temp_space()?,
            selection: &arguments.source.selection,
            connect: &|findings| arguments.source.connect(findings),
        };
        standby::run(&Members::new(&arguments.members, Role::Transfer)?, &options, progress, stop).await
    };
    let progress = Progress::default();
    progress.set_standby(StandbyReport::default(), 0);
    arguments.report.run("Promoted", progress, follow).await
}
