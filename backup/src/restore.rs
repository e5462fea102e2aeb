//! Restores tenants into a cluster. The plan is checked as a whole before anything is staged. After that, each tenant is committed or
//! left untouched, independently of the others.

mod claim;
mod cluster;
mod consent;
mod notes;
mod plan;
mod slots;
pub mod standby;

use std::{cell::RefCell, collections::BTreeSet, time::Duration};

use futures::{StreamExt, future::join_all, stream};
use kvfleet_api::backup::{CommitTarget, RestoreReport, Transfer, TransferSummary};

pub use self::{
    claim::Claim,
    plan::{RestoreOptions, TenantMapping},
};
use self::{
    cluster::{DISCOVERY_TIMEOUT, TargetCluster},
    consent::Consent,
    notes::Notes,
    plan::{Plan, PlannedTenant},
    slots::Slots,
};
use crate::{
    clock,
    error::{Error, Reason, Result},
    members::{Members, Shard},
    merge::Merger,
    progress::{self, Progress},
    recovery::Backup,
    transfer::{self, TenantTransfer},
};

const ALREADY_COMPLETED: &str =
    "nothing was changed, because this restore has already completed; to repeat it, use a new --transfer (a new name for a KvRestore)";

/// Restores until `stop` completes. The failures of single tenants go to `progress`, and are not returned. `open` is not polled if the
/// restore has already completed.
pub async fn run(
    open: impl Future<Output = Result<Backup>>,
    members: &Members,
    claim: &Claim<'_>,
    options: &RestoreOptions,
    progress: &Progress,
    stop: impl Future<Output = ()> + Clone,
) -> Result<()> {
    let notes = &claim.notes;
    let prepare = async {
        if !options.is_new
            && let Some(report) = notes.get(&completion_note(options)).await?
        {
            progress.set_earlier_result(report);
            progress.findings.warn(ALREADY_COMPLETED.to_owned());
            return Ok(None);
        }
        let consent = Consent::of(claim, &options.request_hash()).await?;
        Ok(Some((consent, open.await?)))
    };
    let prepared = tokio::select! {
        prepared = Box::pin(prepare) => prepared,
        () = stop.clone() => Err(progress::interrupted("nothing was changed")),
    };
    let Some((consent, backup)) = prepared? else { return Ok(()) };

    if !options.dry_run {
        let source = &backup.cluster;
        let target = members.cluster();
        let transfer = &options.transfer;
        tracing::info!(source, target, "starting the restore; --transfer {transfer} resumes it");
    }

    let restore = async {
        let Some(Plan { merger, tenants }) = plan::build(&backup, members, options, consent, progress).await? else {
            return Ok(());
        };
        let restorer = Restorer {
            backup: &backup,
            members,
            options,
            progress,
            merger,
            slots: Slots::default(),
            unavailable: RefCell::default(),
        };
        let restores = stream::iter(&tenants).for_each_concurrent(None, |tenant| restorer.restore(tenant));
        restores.await;
        if !options.dry_run {
            finish(notes, members, options, progress).await;
        }
        Ok(())
    };
    let result = tokio::select! {
        result = Box::pin(restore) => result,
        () = stop => Err(clean_up(members, options, progress).await),
    };

    if options.dry_run {
        result
    } else {
        backup.mark_damage(result).await
    }
}

fn completion_note(options: &RestoreOptions) -> String {
    format!("completed/{}", options.request_hash())
}

/// Records a completion and checks the quotas. The tenants are already committed, so a failure is only a warning.
async fn finish(notes: &Notes<'_>, members: &Members, options: &RestoreOptions, progress: &Progress) {
    // A note has no room for the warnings.
    let report = RestoreReport {
        warnings: Vec::new(),
        ..progress.report()
    };
    if report.failures.is_empty()
        && let Err(error) = notes.get_or_insert(&completion_note(options), report).await
    {
        progress
            .findings
            .warn(format!("shard 0 has not recorded that the restore is complete: {error}"));
    }
    if let Err(error) = check_quotas(members, &options.transfer, progress).await {
        progress
            .findings
            .warn(format!("the restored tenants were not compared with their quotas: {error}"));
    }
}

/// Warns of each restored tenant that exceeds its quota.
async fn check_quotas(members: &Members, transfer: &str, progress: &Progress) -> Result<()> {
    let cluster = TargetCluster::read(members, transfer).await?;
    for (name, (_, tenant)) in cluster.tenants.iter().filter(|(name, _)| cluster.transfers.contains_key(*name)) {
        let Some(details) = cluster.details(name) else { continue };
        for (used, quota, unit, field) in [
            (tenant.bytes, details.quota_storage, "bytes", "storage"),
            (tenant.keys, details.quota_keys, "records", "keys"),
        ] {
            if used > quota {
                progress.findings.warn(format!(
                    "the tenant {name:?} has {used} {unit}, above its quota of {quota}, so it rejects new records or evicts old ones; raise \
                     quota.{field}"
                ));
            }
        }
    }
    Ok(())
}

/// Drops the staged records of a transfer in all shards, also those of a standby. Returns its tenants as they were before.
pub async fn abort(members: &Members, id: &str) -> Result<Vec<Transfer>> {
    let shards = members.all_shards(DISCOVERY_TIMEOUT).await?;
    let mut transfers = drop_everywhere(&shards, id).await?;
    for shard in &shards {
        transfers.extend(standby::drop_sealed(shard, id, |stage| stage.id == id).await?);
    }
    Ok(transfers)
}

async fn drop_everywhere(shards: &[Shard], id: &str) -> Result<Vec<Transfer>> {
    let results = join_all(shards.iter().map(|shard| transfer::drop_staged(shard, id, None))).await;
    Ok(results.into_iter().collect::<Result<Vec<_>>>()?.concat())
}

/// Drops the staged records after a signal, and returns the error to report.
async fn clean_up(members: &Members, options: &RestoreOptions, progress: &Progress) -> Error {
    if options.dry_run {
        return progress::interrupted("nothing was changed");
    }
    let id = &options.transfer;
    let topology = members.topology();
    let shards: Vec<Shard> = topology.shards.iter().map(|number| members.shard(*number)).collect();
    match drop_everywhere(&shards, id).await {
        Ok(transfers) => {
            for Transfer { tenant, committed, .. } in transfers {
                committed.into_iter().for_each(|summary| progress.restored(&tenant, summary));
            }
            progress::interrupted(&format!("the uncommitted tenants are untouched; continue with --transfer {id}"))
        }
        Err(error) => progress::interrupted(&format!("drop the staged records with `kvbackup abort {id}`: {error}")),
    }
}

struct Restorer<'a> {
    backup: &'a Backup,
    members: &'a Members,
    options: &'a RestoreOptions,
    progress: &'a Progress,
    merger: Merger,
    slots: Slots,
    /// The shards whose last request timed out. Their other tenants do not each wait as long again.
    unavailable: RefCell<BTreeSet<u32>>,
}

impl Restorer<'_> {
    async fn restore(&self, tenant: &PlannedTenant) {
        let _slot = self
            .slots
            .acquire(tenant.shard, self.merger.estimated_bytes(tenant.point.chain))
            .await;
        let (result, outcome) = if self.options.dry_run {
            (self.verify(tenant).await, "verified")
        } else {
            (Box::pin(self.transfer_or_drop(tenant)).await, "restored")
        };
        match result {
            Ok(summary) => {
                let point = clock::format(summary.point_ms);
                let shard = tenant.shard;
                let TransferSummary { records, expired, .. } = summary;
                tracing::info!(tenant = tenant.name, shard, point, records, expired, "{outcome}");
                self.progress.restored(&tenant.name, summary);
            }
            Err(error) => self.progress.fail(Some(&tenant.name), error),
        }
    }

    async fn verify(&self, tenant: &PlannedTenant) -> Result<TransferSummary> {
        let mut entries = self.merger.stream(tenant.point.chain, tenant.point.merge_options())?;
        while let Some(batch) = entries.next_batch().await {
            self.progress.add_records(&tenant.name, batch.records);
        }
        Ok(tenant.point.summary(&entries.finish().await?))
    }

    async fn transfer_or_drop(&self, tenant: &PlannedTenant) -> Result<TransferSummary> {
        let shard = self.members.shard(tenant.shard);
        let id = &self.options.transfer;
        if self.unavailable.borrow().contains(&tenant.shard) {
            shard.with_retry_timeout(Duration::ZERO).listing().await?;
            self.unavailable.borrow_mut().remove(&tenant.shard);
        }
        let error = match self.transfer(&shard, tenant).await {
            Ok(summary) => return Ok(summary),
            Err(error) => error,
        };
        match transfer::drop_staged(&shard, id, Some(&tenant.name)).await {
            // The commit may have succeeded although its response was lost.
            Ok(transfers) => transfers.into_iter().find_map(|transfer| transfer.committed).ok_or(error),
            Err(cause) => {
                if cause.reason == Reason::ClusterUnavailable {
                    self.unavailable.borrow_mut().insert(tenant.shard);
                }
                let message = format!("{error}; the transfer may still be staged or committed: run the restore again with --transfer {id}");
                Err(Error::new(error.reason, message))
            }
        }
    }

    async fn transfer(&self, shard: &Shard, tenant: &PlannedTenant) -> Result<TransferSummary> {
        let transfer = TenantTransfer {
            shard,
            id: &self.options.transfer,
            tenant: &tenant.name,
            point: tenant.point,
        };
        let staged = transfer.load(&self.merger, self.progress).await?;
        transfer.verify(&staged).await?;
        let users = staged.merged.settings.users.len();
        if users > 0 && tenant.uid.is_some() && self.backup.cluster != self.members.cluster() {
            self.progress.findings.warn(format!(
                "the tenant {:?} already exists, so the backup's users are not restored; to get them, delete the tenant and restore it again \
                 before it is created",
                tenant.name
            ));
        }
        let target = match &tenant.uid {
            Some(uid) => CommitTarget::Existing {
                uid: uid.clone(),
                replace: tenant.replace,
            },
            None => CommitTarget::Missing(Box::new(staged.merged.settings.clone())),
        };
        transfer.commit(&staged, target, &self.backup.catalog).await
    }
}
