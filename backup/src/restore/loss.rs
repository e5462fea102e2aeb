//! Detects tenants that are empty because their shard lost its data, after which the backup continued in a new timeline.

use crate::{
    catalog::Chain,
    clock,
    error::{Error, Reason, Result},
    merge::{ChainId, Keep, MergeOptions, MergePlan, Merger, Tombstones},
    recovery::Backup,
    transfer::RecoveryPoint,
};

/// A tenant whose newest recovery point is in a timeline that follows another.
pub(super) struct LossCheck {
    tenant: String,
    point: RecoveryPoint,
    /// The chain of its first recovery point in that timeline.
    first: ChainId,
    /// The last recovery point of the previous timeline.
    previous_ms: u64,
}

impl LossCheck {
    pub(super) fn plan(backup: &Backup, plan: &mut MergePlan, chain: &Chain<'_>, point: RecoveryPoint) -> Option<Self> {
        let previous_ms = backup.previous_point_ms(chain.timeline())?;
        let history = chain.index.history(chain.tenant)?;
        let (first, _) = history.coverages().into_iter().find_map(|coverage| coverage.points)?;
        let first = history.newest_chain(|point| point.moment() == first).ok()??;
        Some(LossCheck {
            tenant: chain.tenant.name.clone(),
            point,
            first: plan.add(&first, Keep::Settings),
            previous_ms,
        })
    }

    async fn is_empty(&self, merger: &Merger) -> Result<bool> {
        if !merger.is_full_empty(self.first).await? {
            return Ok(false);
        }
        let (expiry_ms, tombstones) = (self.point.time_ms, Tombstones::Omit);
        let mut entries = merger.stream(self.point.chain, MergeOptions { expiry_ms, tombstones }).await?;
        while let Some(batch) = entries.next_batch().await {
            if batch.records > 0 {
                return Ok(false);
            }
        }
        entries.finish().await.map(|_| true)
    }
}

/// Logs a warning for each tenant that has been empty since its timeline started. Fails if that applies to all `total` tenants.
pub(super) async fn check(checks: &[LossCheck], total: usize, merger: &Merger) -> Result<()> {
    let mut times = Vec::new();
    for check in checks {
        match check.is_empty(merger).await {
            Ok(true) => {
                let (tenant, previous) = (&check.tenant, clock::format(check.previous_ms));
                tracing::warn!(
                    tenant,
                    "empty since its shard lost data; the last recovery point before that is {previous}"
                );
                times.push(check.previous_ms);
            }
            Err(error) if error.reason.is_transient() => return Err(error),
            // The restore of the tenant reports any damage that affects it.
            Ok(false) | Err(_) => {}
        }
    }
    let Some(previous_ms) = times.iter().min().filter(|_| times.len() == total) else {
        return Ok(());
    };
    let previous = clock::format(*previous_ms);
    let message = format!(
        "every selected tenant has been empty since its shard lost data; for the last recovery point before that, use --time {previous} \
         (time in a KvRestore)"
    );
    Err(Error::new(Reason::PointNotCovered, message))
}
