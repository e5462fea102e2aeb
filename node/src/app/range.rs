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
    read::{Reading, Seen},
    shared::App,
};
use crate::{
    protocol::problem::Failure,
    raft,
    state::{Command, Left, RangeDeleted, Response, TenantId},
};

/// How many records are removed before the answer. The second entry costs what a batch of so many deletions costs.
const AT_ONCE: usize = 1_000;

/// Records that are absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deleted {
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
    pub async fn delete_range(&self, admission: &Admission, prefix: String, deadline: Instant) -> Result<Deleted, Failure> {
        let tenant = admission.tenant().id;
        if !self.may_have(tenant, prefix.clone(), deadline).await.map_err(failure::untouched)? {
            // Nothing is changed, so it takes no revision.
            return Ok(Deleted {
                records: Some(0),
                revision: None,
            });
        }
        let cost = raft::Cost::request(prefix.len() as u64);
        let command = Command::DeleteRange { tenant, prefix };
        let revision = match self.group.propose_for(command, cost, deadline).await? {
            Response::RangeDeleted(RangeDeleted { revision, .. }) => revision,
            Response::Refused(refusal) => return Err(failure::refusal(refusal)),
            other => return Err(failure::response(&other)),
        };
        // From here on they are absent, whatever fails.
        Ok(Deleted {
            records: self.remove_few(tenant, revision, deadline).await,
            revision: Some(revision),
        })
    }

    async fn may_have(&self, tenant: TenantId, prefix: String, deadline: Instant) -> Result<bool, Failure> {
        let point = self.group.read_barrier(deadline).await?;
        // As of the log's time: a record whose expiry the log has not recorded could come back, so it must be deleted.
        let look = move || point.view.may_have(tenant, &prefix, point.view.stamp_ms());
        blocking(&self.lanes.scans, tenant, deadline, look).await
    }

    /// Removes what a range delete hides, if that is little, and counts it; none when it is left to the leader.
    async fn remove_few(&self, tenant: TenantId, revision: u64, deadline: Instant) -> Option<u64> {
        let view = self.group.read_barrier(deadline).await.ok()?.view;
        let look = move || view.hidden(tenant, Some(revision), AT_ONCE);
        let hidden = blocking(&self.lanes.scans, tenant, deadline, look).await.ok()??;
        if hidden.next.is_some() {
            return None;
        }
        let cost = raft::Cost::part(hidden.bytes());
        let removed = self.group.propose_for(Command::reap_range(tenant, hidden), cost, deadline).await;
        match removed {
            Ok(Response::RangeDeleted(RangeDeleted { deleted, more: false, .. })) => Some(deleted),
            _ => None,
        }
    }

    /// What the range delete that took this revision has left to remove.
    ///
    /// # Errors
    /// Those of [`App::admit`]; that no leader answered in time; `too-stale`.
    pub async fn left_to_delete(
        &self,
        principal: &Principal,
        (tenant, revision): (&str, u64),
        reading: Reading,
        deadline: Instant,
    ) -> Result<(Left, Seen), Failure> {
        let action = Action::new(tenant, Verb::Usage, Keys::None, 0);
        let applied = self.views.latest().revision();
        if revision > applied {
            // It would say that nothing is left.
            return Err(failure::not_yet_deleted(revision, applied));
        }
        let (admission, point) = self.point(principal, &action, reading, deadline).await?;
        let (seen, id, view) = (
            Seen::of(&point, admission.tenant().id),
            admission.tenant().id,
            Arc::clone(&point.view),
        );
        let left = blocking(&self.lanes.scans, id, deadline, move || view.left_to_delete(id, revision)).await?;
        Ok((left, seen))
    }
}
