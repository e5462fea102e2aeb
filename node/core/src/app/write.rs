//! Puts and deletes of single records, and the read of a written record for the response.
//!
//! A write that is certain to be refused is rejected before it is proposed. This member may lag, so a rejection that depends on other
//! writes is first confirmed behind a read barrier.

use std::sync::Arc;

use kvfleet_api::record::Ack;
use tokio::time::Instant;

use super::{
    action::{Action, Keys, Verb},
    admission::Admission,
    blocking::{ReadPools, blocking},
    failure,
    memory::UNTRACKED_BYTES,
    principal::Principal,
    read::{CountAs, GetResult, ReadOptions},
    reclaim::sweep::SweepResult,
    service::App,
};
use crate::{
    protocol::problem::Failure,
    raft,
    state::{Change, Condition, DeleteResult, OpResponse, Operation, Put, Record, Refusal, RequestId, Tenant, View, Write, checks},
};

/// Checks the key and metadata sizes, which do not depend on stored data. Runs before the body is read, so that an oversized key costs
/// nothing.
///
/// # Errors
/// `invalid-key`, `invalid-parameter`.
pub(crate) fn check_sizes(tenant: &Tenant, key: &str, metadata: &[(String, String)]) -> Result<(), Failure> {
    checks::sizes(&tenant.config.limits, key, metadata).map_err(failure::refusal)
}

impl App {
    /// Writes one record. `admission` must be for a put of its key. With a request id, it is applied at most once.
    ///
    /// # Errors
    /// Fails if the state machine refuses the write, or if the shard does not respond in time. The problem states the outcome.
    pub async fn put(&self, admission: &Admission, put: Put, request: Option<RequestId>, deadline: Instant) -> Result<OpResponse, Failure> {
        let tenant = admission.tenant();
        // Use the actual size, not the declared one.
        let bytes = put.charge();
        if tenant.config.limits.evicts() && checks::may_ever_fit(&tenant.config.limits, bytes) {
            let outcome = Box::pin(self.write_once(admission, Operation::Put(put), request, deadline)).await?;
            return outcome.map_err(failure::refusal);
        }
        // The credential may have lapsed during the upload.
        let action = Action::new(&tenant.name, Verb::Put, Keys::One(&put.key), 0);
        if !admission.holds_in(&self.views.peek()) {
            self.admit_part(admission.principal(), action, deadline).await?;
        }
        // A failed condition takes precedence over the quota, and only the state machine can evaluate it.
        if put.condition == Condition::None && self.views.peek().check_quota(tenant, bytes).is_err() {
            Box::pin(self.check_quota(tenant, &put, request, deadline)).await?;
        }
        let write = || Write::single(tenant.id, Operation::Put(put.clone())).with_request(request);
        let propose = |cost| self.propose_with_retries(cost, tenant, write, bytes, None, deadline);
        let cost = raft::ForwardCost::request(bytes);
        let outcome = self.propose_admitted(admission, action, cost, deadline, propose).await?;
        outcome.into_single()?.map_err(failure::refusal)
    }

    /// Deletes one record. Fails like [`App::put`].
    pub async fn delete(
        &self,
        admission: &Admission,
        delete: Operation,
        request: Option<RequestId>,
        deadline: Instant,
    ) -> Result<DeleteResult, Failure> {
        let cost = raft::ForwardCost::request(admission.estimate().bytes_in);
        let tenant = admission.tenant();
        let action = Action::new(&tenant.name, Verb::Delete, Keys::One(delete.key()), 0);
        let propose = |cost| self.propose_write(cost, Write::single(tenant.id, delete.clone()).with_request(request), deadline);
        let outcome = self.propose_admitted(admission, action, cost, deadline, propose).await?;
        match outcome.into_single()?.map_err(failure::refusal)? {
            OpResponse::Delete(deletion) => Ok(deletion),
            _ => Err(failure::unexpected("the result of another operation")),
        }
    }

    /// With `ack=all`, waits until every voter has applied a committed write, so that even `consistency=any` reads see it on all of them. A
    /// delete that found nothing has no revision; it waits for everything that it may have observed.
    ///
    /// # Errors
    /// `deadline-exceeded`, with the revision of the write, which stays committed.
    pub async fn wait_for_ack(&self, ack: Ack, revision: Option<u64>, deadline: Instant) -> Result<(), Failure> {
        let revision = match (ack, revision) {
            (Ack::Quorum, _) => return Ok(()),
            (Ack::All, Some(revision)) => revision,
            (Ack::All, None) => {
                let point = Box::pin(self.group.read_barrier(deadline)).await;
                point.map_err(|error| failure::outcome_unknown(error.into()))?.view.revision()
            }
        };
        let applied = Box::pin(self.group.wait_all_applied(revision, deadline)).await;
        applied.map_err(|error| failure::ack_all_timeout(revision, error))
    }

    /// Keeps a tenant at its quota from filling the log with writes that will be refused. Reads the record to be replaced, and
    /// does a read barrier before rejecting.
    pub(super) async fn check_quota(
        &self,
        tenant: &Tenant,
        put: &Put,
        request: Option<RequestId>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let latest = self.views.latest();
        let now_ms = latest.clock_ms();
        if let Ok(Ok(())) = precheck_quota(&self.pools, latest, now_ms, tenant, put, request, deadline).await {
            return Ok(());
        }
        let barrier = self.group.read_barrier(deadline).await;
        let point = barrier.map_err(|error| failure::not_applied(error.into()))?;
        match precheck_quota(&self.pools, point.view, point.now_ms, tenant, put, request, deadline).await? {
            Ok(()) => Ok(()),
            Err(refusal) if refusal.waits_for_sweep() => {
                // Sweep before logging the value, which the state machine would refuse now.
                match Box::pin(self.sweep_for_quota(tenant, put.charge(), deadline)).await? {
                    SweepResult::Progress | SweepResult::NoneLeft => Ok(()),
                    SweepResult::Inconclusive => Err(failure::not_applied(failure::sweep_incomplete())),
                }
            }
            Err(refusal) => Err(failure::not_applied(failure::refusal(refusal))),
        }
    }
}

/// Predicts the state machine's quota check from `view`.
async fn precheck_quota(
    pools: &ReadPools,
    view: Arc<View>,
    now_ms: u64,
    tenant: &Tenant,
    put: &Put,
    request: Option<RequestId>,
    deadline: Instant,
) -> Result<Result<(), Refusal>, Failure> {
    let Some(tenant) = view
        .tenant(&tenant.name)
        .filter(|current| current.id == tenant.id && current.left_for().is_none())
    else {
        return Ok(Ok(()));
    };
    let id = tenant.id;
    let put = put.clone();
    let check = blocking(&pools.points, id, deadline, move || {
        // A retry gets its first response, whatever the usage is now.
        match request {
            Some(request) if view.cached_response(id, &request)?.is_some() => Ok(Ok(())),
            _ => put.precheck_quota(&view, &tenant, now_ms),
        }
    });
    check.await.map_err(failure::not_applied)
}

impl App {
    /// Like [`App::get`], for the record with this revision. If a later write has changed it, it comes from the recent changes. It is
    /// absent if they do not have all of it.
    pub async fn get_written(
        &self,
        principal: &Principal,
        tenant: &str,
        key: &str,
        revision: u64,
        deadline: Instant,
        response_len: impl Fn(&Record, u64) -> u64,
    ) -> Result<GetResult, Failure> {
        let options = ReadOptions {
            consistency: kvfleet_api::record::Consistency::Any,
            min_revision: Some(revision),
            count_as: CountAs::Part,
        };
        let mut found = self.get(principal, tenant, key, options, deadline, &response_len).await?;
        if found.record.as_ref().is_some_and(|record| record.revision == revision) {
            return Ok(found);
        }
        let change = self.feeds.cached_change(found.info.tenant, key, revision);
        found.record = change.and_then(|change| complete_record(change, found.record.take()));
        found.share = None;
        let bytes = found.record.as_ref().map_or(0, |record| response_len(record, found.info.now_ms));
        if bytes > UNTRACKED_BYTES {
            found.share = Some(self.memory(&found.admission).acquire(bytes, deadline).await?);
        }
        Ok(found)
    }
}

/// A change has no long list, no paged collection and no large value that the write has left as it was. The current record may still have
/// that value.
fn complete_record(mut change: Change, current: Option<Record>) -> Option<Record> {
    if let Some(location) = change.unchanged_value() {
        change.value = Some(current.filter(|current| current.header.value == location)?.value);
    }
    change
        .record()
        .ok()?
        .filter(|record| record.header.long_list().is_none() && record.paged().is_none())
}
