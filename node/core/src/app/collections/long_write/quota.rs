//! Frees quota for a long write, as a short write does while it is proposed. Nothing can be removed from a locked tenant, so this happens
//! before and after the lock.

use tokio::time::Instant;

use super::limits::TIMEOUT;
use crate::{
    app::{failure, reclaim::sweep::SweepResult, service::App},
    protocol::problem::Failure,
    raft::ForwardCost,
    state::{Capacity, Command, Response, Write},
};

impl App {
    /// Removes expired and range-deleted records until the write is sure to fit, or none are left. Then shrinks a cache to its quota, so
    /// that it exceeds the quota by one write at most.
    pub(super) async fn free_quota(&self, write: &Write) -> Result<SweepResult, Failure> {
        let mut needed = Capacity::default();
        for operation in write.operations.iter().filter(|operation| operation.may_grow()) {
            needed.records += 1;
            needed.bytes += operation.charge();
        }

        let deadline = Instant::now() + TIMEOUT;
        let may_lack_quota = || write.may_grow() && self.views.peek().shortfall(write.tenant, needed) != Capacity::default();
        let mut swept = SweepResult::Progress;
        while swept == SweepResult::Progress && may_lack_quota() {
            swept = self.sweeper.sweep(write.tenant, deadline).await?;
        }

        self.shrink_cache(write).await?;
        Ok(swept)
    }

    /// Evicts the coldest records of a cache that exceeds its quota, but no key of the write. A write that adds nothing evicts nothing.
    pub(super) async fn shrink_cache(&self, write: &Write) -> Result<(), Failure> {
        let tenant = write.tenant;
        let must_shrink = || {
            let view = self.views.peek();
            let is_cache = view.tenant_by_id(tenant).is_some_and(|tenant| tenant.config.limits.evicts());
            is_cache && view.shortfall(tenant, Capacity::default()) != Capacity::default()
        };

        let deadline = Instant::now() + TIMEOUT;
        while must_shrink() && write.may_grow() {
            let protected = write.keys().map(str::to_owned).collect();
            let victims = self.group.victims(tenant, Capacity::default(), protected, deadline).await?;
            if victims.is_empty() {
                break;
            }

            let cost = ForwardCost::part(victims.iter().map(|key| key.len() as u64).sum());
            match self
                .group
                .propose_with_cost(Command::shrink(tenant, victims), cost, deadline)
                .await?
            {
                Response::Written { .. } => {}
                Response::Refused(refusal) => return Err(self.command_refused(refusal)),
                other => return Err(failure::unexpected_response(&other)),
            }
        }
        Ok(())
    }
}
