//! The steps that put a merged tenant into a shard: load, verify, and commit or drop.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use kvfleet_api::backup::{
    CommitRequest, CommitTarget, FingerprintRequest, StageRequest, TRANSFER_ID_BYTES, Transfer, TransferSelector, TransferSummary, conflict,
};
use ring::rand::{SecureRandom, SystemRandom};

use crate::{
    catalog::{Catalog, Chain},
    clock,
    error::{Error, Reason, Result},
    members::{RequestError, Shard},
    merge::{Batch, ChainId, Keep, MergeOptions, MergePlan, MergeSummary, Merger, Tombstones},
    progress::Progress,
};

pub(crate) const CONCURRENT_LOADS: usize = 4;
/// Shorter than the grace period of a pod.
const DROP_TIMEOUT: Duration = Duration::from_secs(10);
/// The pointer of the conflict that reports a fingerprint's time as past.
pub(crate) const OUTLIVE_POINTER: &str = "/outliveMs";

pub fn parse_id(text: &str) -> Result<String> {
    let id = text.trim();
    if (1..=TRANSFER_ID_BYTES).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        return Ok(id.to_owned());
    }
    Err(Error::invalid(format!(
        "the transfer id {id:?} is invalid; use 1 to {TRANSFER_ID_BYTES} ASCII letters, digits and hyphens"
    )))
}

pub fn random_id() -> Result<String> {
    let mut bytes = [0; 8];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| Error::internal("cannot generate a transfer id"))?;
    Ok(format!("{:016x}", u64::from_be_bytes(bytes)))
}

/// Drops the staged transfers with an id, or only that of one tenant. Returns them and the committed ones.
pub async fn drop_staged(shard: &Shard, id: &str, tenant: Option<&str>) -> Result<Vec<Transfer>> {
    let id = id.to_owned();
    let tenant = tenant.map(str::to_owned);
    let shard = shard.with_retry_timeout(DROP_TIMEOUT);
    Ok(shard.drop_transfers(&TransferSelector { id, tenant }).await?)
}

/// A chain that has been added to a [`MergePlan`].
#[derive(Clone, Copy, Debug)]
pub struct RecoveryPoint {
    pub chain: ChainId,
    pub time_ms: u64,
    pub source_shard: u32,
}

impl RecoveryPoint {
    pub fn plan(plan: &mut MergePlan, chain: &Chain<'_>) -> Self {
        RecoveryPoint {
            chain: plan.add(chain, Keep::Entries),
            time_ms: chain.point_ms(),
            source_shard: chain.timeline().shard,
        }
    }

    /// Returns the options that leave out the records that have expired by now.
    pub fn merge_options(&self) -> MergeOptions {
        MergeOptions {
            expiry_ms: clock::now_ms().max(self.time_ms),
            tombstones: Tombstones::Include,
        }
    }

    pub fn summary(&self, merged: &MergeSummary) -> TransferSummary {
        TransferSummary {
            point_ms: self.time_ms,
            records: merged.records,
            expired: merged.expired,
        }
    }
}

pub struct TenantTransfer<'a> {
    pub shard: &'a Shard,
    pub id: &'a str,
    /// The name of the target.
    pub tenant: &'a str,
    pub point: RecoveryPoint,
}

/// The records of a transfer, all of which are loaded.
pub struct Staged {
    pub storage_id: u32,
    notifications: Option<u32>,
    pub merged: MergeSummary,
}

impl TenantTransfer<'_> {
    /// Stages the transfer, and loads the merged entries.
    pub async fn load(&self, merger: &Merger, progress: &Progress) -> Result<Staged> {
        let mut entries = merger.stream(self.point.chain, self.point.merge_options())?;
        let request = StageRequest {
            id: self.id.to_owned(),
            tenant: self.tenant.to_owned(),
            bytes: merger.estimated_bytes(self.point.chain),
        };
        let Transfer { storage_id, committed, .. } = self.shard.stage(&request).await?;
        if committed.is_some() {
            return Err(Error::internal(
                "another process has committed this transfer; run the command again",
            ));
        }
        let loads = entries.batches().map(|batch| self.load_batch(storage_id, batch, progress));
        Box::pin(loads.buffer_unordered(CONCURRENT_LOADS).try_collect::<()>()).await?;
        let merged = entries.finish().await?;
        let notifications = merger.point(self.point.chain)?.notifications;
        Ok(Staged {
            storage_id,
            notifications,
            merged,
        })
    }

    async fn load_batch(&self, storage_id: u32, batch: Batch, progress: &Progress) -> Result<()> {
        let loaded = self.shard.load(storage_id, batch.lines.into()).await;
        let loaded = loaded.map_err(|failed| self.explain(failed))?.entries;
        let sent = batch.entries;
        if loaded != sent {
            let message = format!("a member loaded {loaded} of {sent} entries; check its log");
            return Err(Error::internal(message));
        }
        progress.add_records(self.tenant, batch.records);
        Ok(())
    }

    /// Compares the records in the shard with those that were merged.
    pub async fn verify(&self, staged: &Staged) -> Result<()> {
        for (outlive_ms, expected) in staged.merged.fingerprints.after(clock::now_ms()) {
            let tenant = staged.storage_id;
            match self.shard.fingerprint(&FingerprintRequest { tenant, outlive_ms }).await {
                Ok(found) if found == expected => return Ok(()),
                Ok(found) => {
                    let message = format!("the member has {found} after the load, but the backup has {expected}; check the member's log");
                    return Err(Error::new(Reason::Damaged, message));
                }
                Err(failed) if failed.conflict() == Some(OUTLIVE_POINTER) => {}
                Err(failed) => return Err(self.explain(failed)),
            }
        }
        Err(Error::internal("the shard's clock is years ahead; check the members' clocks"))
    }

    pub async fn commit(&self, staged: &Staged, target: CommitTarget, catalog: &Catalog) -> Result<TransferSummary> {
        let request = CommitRequest {
            id: self.id.to_owned(),
            tenant: self.tenant.to_owned(),
            storage_id: staged.storage_id,
            newest_revision: catalog.newest_revision(self.point.source_shard),
            target,
            summary: self.point.summary(&staged.merged),
        };
        // An existing tenant keeps its settings.
        let notifications = staged.notifications.filter(|_| matches!(request.target, CommitTarget::Missing(_)));
        let transfer = self
            .shard
            .commit(&request, notifications)
            .await
            .map_err(|failed| self.explain(failed))?;
        let committed = transfer.committed;
        committed.ok_or_else(|| Error::internal("the member did not commit the transfer; check its log"))
    }

    fn explain(&self, failed: RequestError) -> Error {
        let tenant = self.tenant;
        match failed.conflict() {
            Some(conflict::NOT_EMPTY) => Error::new(
                Reason::TenantNotEmpty,
                format!(
                    "the tenant {tenant:?} received records during the restore; to replace them, give the cluster's id as --overwrite \
                     (acknowledgeDataLoss in a KvRestore)"
                ),
            ),
            Some(conflict::TARGET_CHANGED) => Error::internal(format!(
                "the tenant {tenant:?} was moved, created, deleted or adopted during the restore; run it again"
            )),
            _ if failed.conflict() == Some(conflict::NOT_STAGED) || failed.is_not_found() => self.stage_lost(),
            _ => failed.error,
        }
    }

    /// Returns the error of a transfer whose stage no longer exists.
    pub fn stage_lost(&self) -> Error {
        let tenant = self.tenant;
        Error::internal(format!(
            "the transfer to {tenant:?} was aborted, or staged again by another process; run the restore again"
        ))
    }
}
