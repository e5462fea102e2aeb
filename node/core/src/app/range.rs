//! Range deletes: deletes all records under a prefix, and reports the progress of their removal.
//!
//! The first log entry only hides the records. A small range is removed by more entries before the response is sent. A large one is left
//! to the leader's maintenance tasks (`raft`).

use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Duration,
};

use futures::TryFutureExt;
use kvfleet_api::Code;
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
    state::{Command, Level, RangeBacklog, RangeProgress, RequestId, Response, TenantId, Write},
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

const NOTHING_DELETED: RangeDeleteResult = RangeDeleteResult {
    records: Some(0),
    revision: None,
};

/// What a current view shows before a range delete.
struct FoundPrefix {
    may_have_records: bool,
    revision: u64,
    level: Level,
}

impl App {
    /// Deletes all records whose keys start with `prefix`. No read that starts after the response sees any of them. With a request id,
    /// it is applied at most once.
    ///
    /// # Errors
    /// Fails if the tenant does not accept writes or the shard does not respond in time. `overloaded` when too many of the tenant's range
    /// deletes are unfinished.
    pub async fn delete_range(
        &self,
        admission: &Admission,
        prefix: String,
        mut request: Option<RequestId>,
        deadline: Instant,
    ) -> Result<RangeDeleteResult, Failure> {
        let tenant = admission.tenant().id;
        let action = Action::new(&admission.tenant().name, Verb::Delete, Keys::Prefix(&prefix), 0);
        let found = self.find_prefix(admission, action, prefix.clone(), deadline).await;
        let found = found.map_err(failure::not_applied)?;
        let mut cost = raft::ForwardCost::request(prefix.len() as u64);
        if let Some(request) = request.take_if(|_| found.level < Level::SEQUENCES) {
            self.claim(admission, action, request, cost, deadline).await?;
            cost.requests = 0;
        }

        // Without records nothing changes, so no revision is used. An empty write still stores the request, or finds its first response.
        let command = match (found.may_have_records, request) {
            (false, None) => return Ok(NOTHING_DELETED),
            (false, Some(_)) => Command::Write(Write::new(tenant, Vec::new()).with_request(request)),
            (true, _) => Command::DeleteRange {
                tenant,
                prefix: prefix.clone(),
                request: request.map(Box::new),
            },
        };
        let RangeProgress { revision, deleted, more } = match self.propose_command(admission, action, command, cost, deadline).await? {
            Response::RangeDeleted(progress) => progress,
            Response::Written { .. } => return Ok(NOTHING_DELETED),
            other => return Err(failure::unexpected_response(&other)),
        };

        // The records are deleted from here on, even if their removal fails.
        let is_retry = revision <= found.revision;
        let records = match (more, is_retry) {
            (false, _) => Some(deleted),
            (true, true) => None,
            (true, false) => self.reap_small_range(tenant, revision, request, deadline).await,
        };
        let revision = Some(revision);
        Ok(RangeDeleteResult { records, revision })
    }

    /// Below [`Level::SEQUENCES`], a range delete cannot store its response. So an attempt first stores the id with a random hash, which
    /// makes every other attempt a mismatch.
    async fn claim(
        &self,
        admission: &Admission,
        action: Action<'_>,
        request: RequestId,
        cost: raft::ForwardCost,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let content = RandomState::new().hash_one(request.key).into();
        let write = Write::new(admission.tenant().id, Vec::new()).with_request(Some(RequestId { content, ..request }));
        match self.propose_command(admission, action, Command::Write(write), cost, deadline).await {
            Err(Failure(problem)) if problem.code == Code::IdempotencyMismatch => {
                let detail = "an earlier request with this key may have been applied; a range delete stores its response only from feature \
                              level 11";
                Err(failure::outcome_unknown(
                    Failure::new(problem.code, detail).pointer("Idempotency-Key"),
                ))
            }
            outcome => outcome.map(drop),
        }
    }

    async fn propose_command(
        &self,
        admission: &Admission,
        action: Action<'_>,
        command: Command,
        cost: raft::ForwardCost,
        deadline: Instant,
    ) -> Result<Response, Failure> {
        let propose = |cost| self.group.propose_with_cost(command.clone(), cost, deadline).err_into();
        match self.propose_admitted(admission, action, cost, deadline, propose).await? {
            Response::Refused(refusal) => Err(self.command_refused(refusal)),
            response => Ok(response),
        }
    }

    /// The result reveals whether there are records, so `action` is admitted in the view that is read.
    async fn find_prefix(
        &self,
        admission: &Admission,
        action: Action<'_>,
        prefix: String,
        deadline: Instant,
    ) -> Result<FoundPrefix, Failure> {
        let point = self.group.read_barrier(deadline).await?;
        self.check_storage_id(&point.view, admission.tenant())?;
        self.admit_in(&point.view, Freshness::UpToDate, admission.principal(), &action, deadline)
            .await?;
        let tenant = admission.tenant().id;
        // Use the log's time: a record whose expiry the log has not recorded could reappear, so it must be deleted too.
        let read = move || {
            Ok(FoundPrefix {
                may_have_records: point.view.may_have_prefix(tenant, &prefix, point.view.clock_ms())?,
                revision: point.view.revision(),
                level: point.view.level(),
            })
        };
        blocking(&self.pools.scans, tenant, deadline, read).await
    }

    /// Removes the records that a range delete hides and returns their number. Returns `None` if the removal is left to the leader, because
    /// there are too many or it failed.
    async fn reap_small_range(&self, tenant: TenantId, revision: u64, request: Option<RequestId>, deadline: Instant) -> Option<u64> {
        let finish_by = Instant::now() + INLINE_REAP_TIME;
        let view = self.group.read_barrier(deadline).await.ok()?.view;
        let read = move || view.hidden_keys(tenant, Some(revision), MAX_INLINE_REAP);
        let hidden = blocking(&self.pools.scans, tenant, deadline, read).await.ok()??;
        if hidden.next.is_some() {
            return None;
        }
        match reap(&self.group, tenant, hidden, request, finish_by, deadline).await {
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
