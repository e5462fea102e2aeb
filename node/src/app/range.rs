//! Range deletes. In: a tenant, and what keys begin with. Out: how many records went, or that the rest follows, and how much of it is left.
//!
//! The entry that makes records absent removes none. A small range is removed here, by a second one, before the caller is answered; a long one
//! is left to the leader's own chores (`raft`).

use std::sync::Arc;

use tokio::time::Instant;

use super::{
    admission::{Action, Admission, Keys, Principal, Verb},
    blocking::blocking,
    failure,
    read::{ReadInfo, ReadOptions},
    service::App,
};
use crate::{
    protocol::problem::Failure,
    raft,
    state::{Command, RangeBacklog, RangeProgress, Response, TenantId},
};

/// How many records are removed before the answer. The second entry costs what a batch of so many deletions costs.
const MAX_INLINE_REAP: usize = 1_000;

/// Records that are absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeDeleteResult {
    /// How many there were; none while not all are removed.
    pub records: Option<u64>,
    /// The revision that it took; none when there was nothing to delete.
    pub revision: Option<u64>,
}

impl App {
    /// Deletes all records whose keys begin with `prefix`. No read that begins after the answer sees one of them.
    ///
    /// # Errors
    /// That the tenant takes no writes; `overloaded` when too many of its range deletes are not finished; that the shard did not answer in time.
    pub async fn delete_range(&self, admission: &Admission, prefix: String, deadline: Instant) -> Result<RangeDeleteResult, Failure> {
        let tenant = admission.tenant().id;
        if !self
            .may_have_prefix(tenant, prefix.clone(), deadline)
            .await
            .map_err(failure::not_applied)?
        {
            // Nothing is changed, so it takes no revision.
            return Ok(RangeDeleteResult {
                records: Some(0),
                revision: None,
            });
        }
        let cost = raft::ForwardCost::request(prefix.len() as u64);
        let command = Command::DeleteRange { tenant, prefix };
        let revision = match self.group.propose_with_cost(command, cost, deadline).await? {
            Response::RangeDeleted(RangeProgress { revision, .. }) => revision,
            Response::Refused(refusal) => return Err(failure::refusal(refusal)),
            other => return Err(failure::unexpected_response(&other)),
        };
        // From here on they are absent, whatever fails.
        Ok(RangeDeleteResult {
            records: self.reap_small_range(tenant, revision, deadline).await,
            revision: Some(revision),
        })
    }

    async fn may_have_prefix(&self, tenant: TenantId, prefix: String, deadline: Instant) -> Result<bool, Failure> {
        let point = self.group.read_barrier(deadline).await?;
        // As of the log's time: a record whose expiry the log has not recorded could come back, so it must be deleted.
        let read = move || point.view.may_have_prefix(tenant, &prefix, point.view.clock_ms());
        blocking(&self.pools.scans, tenant, deadline, read).await
    }

    /// Removes what a range delete hides, if that is little, and counts it; none when it is left to the leader.
    async fn reap_small_range(&self, tenant: TenantId, revision: u64, deadline: Instant) -> Option<u64> {
        let view = self.group.read_barrier(deadline).await.ok()?.view;
        let read = move || view.hidden_keys(tenant, Some(revision), MAX_INLINE_REAP);
        let hidden = blocking(&self.pools.scans, tenant, deadline, read).await.ok()??;
        if hidden.next.is_some() {
            return None;
        }
        let cost = raft::ForwardCost::part(hidden.bytes());
        let removed = self
            .group
            .propose_with_cost(Command::reap_range(tenant, hidden), cost, deadline)
            .await;
        match removed {
            Ok(Response::RangeDeleted(RangeProgress { deleted, more: false, .. })) => Some(deleted),
            _ => None,
        }
    }

    /// What the range delete that took this revision has left to remove.
    ///
    /// # Errors
    /// Those of [`App::admit`]; that no leader answered in time; `too-stale`.
    pub async fn range_backlog(
        &self,
        principal: &Principal,
        (tenant, revision): (&str, u64),
        options: ReadOptions,
        deadline: Instant,
    ) -> Result<(RangeBacklog, ReadInfo), Failure> {
        let action = Action::new(tenant, Verb::Usage, Keys::None, 0);
        let applied = self.views.latest().revision();
        if revision > applied {
            // It would say that nothing is left.
            return Err(failure::range_delete_not_applied(revision, applied));
        }
        let (admission, point) = self.read_point(principal, &action, options, deadline).await?;
        let (info, id, view) = (
            ReadInfo::new(&point, admission.tenant().id),
            admission.tenant().id,
            Arc::clone(&point.view),
        );
        let backlog = blocking(&self.pools.scans, id, deadline, move || view.range_backlog(id, revision)).await?;
        Ok((backlog, info))
    }
}
