//! Tests a backup by restoring each tenant into a scratch member, and records each verified recovery point in the repository.

mod plan;
mod process;
mod scratch;

use std::{path::PathBuf, time::Duration};

use kvfleet_api::{
    backup::{CommitTarget, TransferSummary},
    tenant::Eviction,
};

use self::{
    plan::{DrillPlan, DrilledTenant},
    process::ScratchProcess,
    scratch::Scratch,
};
use crate::{
    clock,
    error::{Reason, Result},
    members::Members,
    merge::{Merger, TempSpace},
    progress::{self, Progress},
    recovery::Backup,
    transfer::{self, TenantTransfer},
};

pub struct DrillOptions {
    /// Empty for all existing tenants.
    pub tenants: Vec<String>,
    /// The age of a tenant's newest recovery point above which it fails.
    pub max_age: Option<Duration>,
    pub member: ScratchMember,
    pub temp: TempSpace,
}

pub enum ScratchMember {
    /// The `kvnode` program, which the drill starts and stops.
    Program(PathBuf),
    /// A running member, with its operator's certificate.
    Running(Members),
}

/// Drills until `stop` completes. The failures of single tenants go to `progress`, and are not returned.
pub async fn run(backup: &Backup, options: &DrillOptions, progress: &Progress, stop: impl Future<Output = ()>) -> Result<()> {
    let id = transfer::random_id()?;
    let mut process = None;
    let mut scratch = None;
    let drill = async {
        let members = match &options.member {
            ScratchMember::Program(program) => ScratchProcess::start(program, options.temp.directory(), &mut process).await?,
            ScratchMember::Running(members) => members.clone(),
        };
        let scratch = &*scratch.insert(Scratch::prepare(&members, &backup.cluster).await?);
        let DrillPlan { chains, tenants } = plan::build(backup, &options.tenants, options.max_age, progress).await?;
        let drill = Drill {
            backup,
            merger: Merger::read(&backup.source, chains, &options.temp).await?.without_fallback(),
            scratch,
            id: &id,
            progress,
        };
        for tenant in &tenants {
            let name = tenant.name.as_str();
            match Box::pin(drill.test(tenant)).await {
                Ok(summary) => progress.restored(name, summary),
                Err(error) => progress.fail(Some(name), error),
            }
            scratch.remove(&id, Some(name)).await?;
        }
        Ok(())
    };
    let result = tokio::select! {
        result = Box::pin(drill) => Some(result),
        () = stop => None,
    };
    match (process, scratch) {
        (Some(process), _) => process.stop().await,
        (None, Some(scratch)) if result.is_none() => scratch.remove(&id, None).await?,
        (None, _) => {}
    }
    result.unwrap_or_else(|| Err(progress::interrupted("run the drill again")))
}

struct Drill<'a> {
    backup: &'a Backup,
    merger: Merger,
    scratch: &'a Scratch,
    id: &'a str,
    progress: &'a Progress,
}

impl Drill<'_> {
    async fn test(&self, tenant: &DrilledTenant) -> Result<TransferSummary> {
        if let Some(later) = &tenant.later {
            self.merger.check(later.chain)?;
            if later.has_other_full {
                self.merger.verify_full(later.chain).await?;
            }
        }
        let transfer = TenantTransfer {
            shard: &self.scratch.shard,
            id: self.id,
            tenant: &tenant.name,
            point: tenant.point,
        };
        let staged = transfer.load(&self.merger, self.progress).await?;
        let mut settings = staged.merged.settings.clone();
        // A cache above its quota would evict records before they are compared.
        settings.config.limits.eviction = Eviction::Reject;
        let target = CommitTarget::Missing(Box::new(settings));
        let summary = transfer.commit(&staged, target, &self.backup.catalog).await?;
        transfer.verify(&staged).await?;
        let point = clock::format(summary.point_ms);
        let records = summary.records;
        if staged.merged.is_fingerprinted {
            match self.backup.source.repository.mark(&tenant.marker).await {
                Err(error) if error.reason == Reason::AccessDenied => {
                    let warning = "the repository is read-only, so `kvbackup list` and the pruning will not know of this drill";
                    self.progress.findings.warn(warning.to_owned());
                }
                result => result?,
            }
            tracing::info!(tenant = tenant.name, point, records, "restored and verified");
        } else {
            tracing::warn!(
                tenant = tenant.name,
                point,
                records,
                "restored, but no recovery point has its fingerprint yet"
            );
        }
        Ok(summary)
    }
}
