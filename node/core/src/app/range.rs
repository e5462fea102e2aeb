//! Range deletes: deletes all records under a prefix, and reports the progress of their removal.
//!
//! The first log entry only hides the records. A small range is removed by more entries before the response is sent. A large one is left
//! to the leader's maintenance tasks (`raft`).

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    admission::{Admission, Freshness},
    blocking::blocking,
    failure,
    principal::Principal,
    read::{ReadInfo, ReadOptions},
    reclaim::reap::reap,
    service::App,
};
use crate::{
    protocol::problem::Failure,
    raft,
    state::{Command, RangeBacklog, RangeProgress, Response, TenantId},
};

/// Maximum number of records removed before responding. That costs as much as a batch of this many deletions.
const MAX_INLINE_REAP: usize = 1_000;
/// After this time the leader removes the records too, and may finish first. Their number is then unknown.
const INLINE_REAP_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeDeleteResult {
    /// Number of deleted records, or `None` while their removal is in progress.
    pub records: Option<u64>,
    /// The revision of the delete, or `None` if there was nothing to delete.
    pub revision: Option<u64>,
}

impl App {
    /// Deletes all records whose keys start with `prefix`. No read that starts after the response sees any of them.
    ///
    /// # Errors
    /// Fails if the tenant does not accept writes or the shard does not respond in time. `overloaded` when too many of the tenant's range
    /// deletes are unfinished.
    pub async fn delete_range(&self, admission: &Admission, prefix: String, deadline: Instant) -> Result<RangeDeleteResult, Failure> {
        let tenant = admission.tenant().id;
        let action = Action::new(&admission.tenant().name, Verb::Delete, Keys::Prefix(&prefix), 0);
        let found = self.may_have_prefix(admission, action, prefix.clone(), deadline).await;
        if !found.map_err(failure::not_applied)? {
            // Nothing changes, so no revision is used.
            return Ok(RangeDeleteResult {
                records: Some(0),
                revision: None,
            });
        }
        let cost = raft::ForwardCost::request(prefix.len() as u64);
        let propose = |cost| {
            let prefix = prefix.clone();
            let command = Command::DeleteRange { tenant, prefix };
            async move { self.group.propose_with_cost(command, cost, deadline).await.map_err(Failure::from) }
        };
        let revision = match self.propose_admitted(admission, action, cost, deadline, propose).await? {
            Response::RangeDeleted(RangeProgress { revision, .. }) => revision,
            Response::Refused(refusal) => return Err(self.command_refused(refusal)),
            other => return Err(failure::unexpected_response(&other)),
        };
        // The records are deleted from here on, even if their removal fails.
        Ok(RangeDeleteResult {
            records: self.reap_small_range(tenant, revision, deadline).await,
            revision: Some(revision),
        })
    }

    /// The result reveals whether there are records, so `action` is admitted in the view that is read.
    async fn may_have_prefix(&self, admission: &Admission, action: Action<'_>, prefix: String, deadline: Instant) -> Result<bool, Failure> {
        let point = self.group.read_barrier(deadline).await?;
        self.check_storage_id(&point.view, admission.tenant())?;
        self.admit_in(&point.view, Freshness::UpToDate, admission.principal(), &action, deadline)
            .await?;
        let tenant = admission.tenant().id;
        // Use the log's time: a record whose expiry the log has not recorded could reappear, so it must be deleted too.
        let read = move || point.view.may_have_prefix(tenant, &prefix, point.view.clock_ms());
        blocking(&self.pools.scans, tenant, deadline, read).await
    }

    /// Removes the records that a range delete hides and returns their number. Returns `None` if the removal is left to the leader, because
    /// there are too many or it failed.
    async fn reap_small_range(&self, tenant: TenantId, revision: u64, deadline: Instant) -> Option<u64> {
        let finish_by = Instant::now() + INLINE_REAP_TIME;
        let view = self.group.read_barrier(deadline).await.ok()?.view;
        let read = move || view.hidden_keys(tenant, Some(revision), MAX_INLINE_REAP);
        let hidden = blocking(&self.pools.scans, tenant, deadline, read).await.ok()??;
        if hidden.next.is_some() {
            return None;
        }
        match reap(&self.group, tenant, hidden, finish_by, deadline).await {
            Ok(Response::RangeDeleted(RangeProgress { deleted, more: false, .. })) => Some(deleted),
            _ => None,
        }
    }

    /// Returns what the range delete with this revision still has to remove.
    ///
    /// # Errors
    /// Those of [`App::admit`]; `too-stale`; or no leader responded in time.
    pub async fn range_backlog(
        &self,
        principal: &Principal,
        tenant: &str,
        revision: u64,
        options: ReadOptions,
        deadline: Instant,
    ) -> Result<(RangeBacklog, ReadInfo), Failure> {
        let action = Action::new(tenant, Verb::Usage, Keys::None, 0);
        let applied = self.views.latest().revision();
        if revision > applied {
            // The view would wrongly report an empty backlog.
            return Err(failure::range_delete_not_applied(revision, applied));
        }
        let (admission, point) = self.read_point(principal, &action, options, deadline).await?;
        let info = ReadInfo::new(&point, admission.tenant().id);
        let id = admission.tenant().id;
        let view = Arc::clone(&point.view);
        let backlog = blocking(&self.pools.scans, id, deadline, move || view.range_backlog(id, revision)).await?;
        Ok((backlog, info))
    }
}
