//! Writes. In: a tenant that takes them, and a record or a key. Out: the new revision.
//!
//! What certainly will be refused is refused before it is proposed. "Certainly" is the point: this member may be behind, so a *no* that
//! depends on what others wrote is made sure of with a read first.

use std::sync::Arc;

use kvfleet_api::record::Ack;
use tokio::time::Instant;

use super::{
    admission::Admission,
    blocking::{ReadPools, blocking},
    failure,
    service::App,
    sweep::SweepResult,
};
use crate::{
    protocol::problem::Failure,
    raft,
    state::{Command, Condition, DeleteResult, OpOutcome, OpResponse, Operation, Put, PutResult, Refusal, Response, Tenant, View, checks},
};

/// How often a write is proposed that its tenant's quota has no room for. Between two of them the tenant's expired records are swept until
/// there should be room; more than one is needed only when others take it first. Each logs the value again.
pub(super) const MAX_ATTEMPTS: u32 = 4;

/// What this tenant will refuse whatever is stored. Before the body is read, so that a key that is too long costs nothing.
///
/// # Errors
/// `invalid-key`, `invalid-parameter`.
pub(crate) fn check_sizes(tenant: &Tenant, key: &str, metadata: &[(String, String)]) -> Result<(), Failure> {
    checks::sizes(&tenant.config.limits, key, metadata).map_err(failure::refusal)
}

impl App {
    /// Writes one record.
    ///
    /// # Errors
    /// Every refusal of the state machine as its problem; that the shard did not answer in time, with the outcome.
    pub async fn put(&self, admission: &Admission, put: Put, deadline: Instant) -> Result<PutResult, Failure> {
        let tenant = admission.tenant();
        // What came, in place of what was announced.
        let bytes = put.charge();
        if tenant.config.limits.evicts() && checks::may_ever_fit(&tenant.config.limits, bytes) {
            return put_result(Box::pin(self.write_one(admission, Operation::Put(put), deadline)).await?);
        }
        self.check_quota(tenant, &put, deadline).await?;
        // The leader counts the request once, however often it is proposed.
        let mut cost = raft::ForwardCost::request(bytes);
        for _ in 0..MAX_ATTEMPTS {
            let result = self.propose_one(tenant, Operation::Put(put.clone()), cost, deadline).await?;
            cost = raft::ForwardCost::part(bytes);
            // Expired records are in the way. The leader sweeps them too, but later than this caller wants its answer.
            if !result.as_ref().is_err_and(Refusal::waits_for_sweep) {
                return put_result(result);
            }
            // Out of the hot path's future, which is large enough.
            match Box::pin(self.sweep_for_quota(tenant, bytes, deadline)).await? {
                SweepResult::Progress => {}
                // The room that there is was made by others, so it is tried; but the answer is the last.
                SweepResult::NoneLeft => return put_result(self.propose_one(tenant, Operation::Put(put), cost, deadline).await?),
                SweepResult::Inconclusive => break,
            }
        }
        Err(failure::not_applied(failure::sweep_incomplete()))
    }

    /// Has the tenant's own expired records swept until there should be room for the write, or none is left.
    pub(super) async fn sweep_for_quota(&self, tenant: &Tenant, charge: u64, deadline: Instant) -> Result<SweepResult, Failure> {
        loop {
            let swept = self.sweeper.sweep(tenant.id, deadline).await.map_err(failure::not_applied)?;
            if swept != SweepResult::Progress || self.views.latest().check_quota(tenant, charge).is_ok() {
                return Ok(swept);
            }
        }
    }

    /// Does a deletion of one record.
    ///
    /// # Errors
    /// As [`App::put`].
    pub async fn delete(&self, admission: &Admission, delete: Operation, deadline: Instant) -> Result<DeleteResult, Failure> {
        let cost = raft::ForwardCost::request(admission.estimate().bytes_in);
        match self.propose_one(admission.tenant(), delete, cost, deadline).await? {
            Ok(OpResponse::Delete(deletion)) => Ok(deletion),
            result => Err(into_failure(result)),
        }
    }

    /// Waits until every voter has applied a write that was just made: from then on even a read with `consistency=any` sees it, on every
    /// one of them. A deletion that found nothing has no revision; then everything is waited for that it may have seen.
    ///
    /// # Errors
    /// `deadline-exceeded`, with the revision of the write, which stands nevertheless.
    pub async fn wait_for_ack(&self, ack: Ack, revision: Option<u64>, deadline: Instant) -> Result<(), Failure> {
        let revision = match (ack, revision) {
            (Ack::Quorum, _) => return Ok(()),
            (Ack::All, Some(revision)) => revision,
            (Ack::All, None) => {
                let point = self.group.read_barrier(deadline).await;
                point.map_err(|error| failure::outcome_unknown(error.into()))?.view.revision()
            }
        };
        let applied = self.group.wait_all_applied(revision, deadline).await;
        applied.map_err(|error| failure::ack_all_timeout(revision, error))
    }

    /// Has a write of one operation done. Its cost goes with the command to wherever the leader is.
    async fn propose_one(
        &self,
        tenant: &Tenant,
        operation: Operation,
        cost: raft::ForwardCost,
        deadline: Instant,
    ) -> Result<OpOutcome, Failure> {
        let command = Command::single(tenant.id, operation);
        let response = self.group.propose_with_cost(command, cost, deadline).await;
        match response?.into_single() {
            Ok(done) => Ok(Ok(done)),
            Err(Response::Refused(refusal)) => Ok(Err(refusal)),
            Err(other) => Err(failure::unexpected_response(&other)),
        }
    }

    /// Keeps a tenant at its quota from filling the log with writes that will be refused. Costs nothing while there is room; otherwise a
    /// look at the record that would be replaced, and a round to the leader before anything is refused.
    async fn check_quota(&self, tenant: &Tenant, put: &Put, deadline: Instant) -> Result<(), Failure> {
        let latest = self.views.latest();
        // A condition that does not hold is the better answer, and only the state machine can give it.
        if put.condition != Condition::None || latest.check_quota(tenant, put.charge()).is_ok() {
            return Ok(());
        }
        let now_ms = latest.clock_ms();
        if let Ok(Ok(())) = precheck_quota(&self.pools, latest, now_ms, tenant, put, deadline).await {
            return Ok(());
        }
        let barrier = self.group.read_barrier(deadline).await;
        let point = barrier.map_err(|error| failure::not_applied(error.into()))?;
        match precheck_quota(&self.pools, point.view, point.now_ms, tenant, put, deadline).await? {
            Ok(()) => Ok(()),
            Err(refusal) if refusal.waits_for_sweep() => {
                // Before the value is logged: the state machine would refuse it now.
                match Box::pin(self.sweep_for_quota(tenant, put.charge(), deadline)).await? {
                    SweepResult::Progress | SweepResult::NoneLeft => Ok(()),
                    SweepResult::Inconclusive => Err(failure::not_applied(failure::sweep_incomplete())),
                }
            }
            Err(refusal) => Err(failure::not_applied(failure::refusal(refusal))),
        }
    }
}

/// What the state machine would say of the quotas in this view.
async fn precheck_quota(
    pools: &ReadPools,
    view: Arc<View>,
    now_ms: u64,
    tenant: &Tenant,
    put: &Put,
    deadline: Instant,
) -> Result<Result<(), Refusal>, Failure> {
    let Some(tenant) = view.tenant(&tenant.name).filter(|current| current.id == tenant.id) else {
        return Ok(Ok(()));
    };
    let (id, put) = (tenant.id, put.clone());
    let check = blocking(&pools.points, id, deadline, move || put.precheck_quota(&view, &tenant, now_ms));
    check.await.map_err(failure::not_applied)
}

pub(crate) fn put_result(result: OpOutcome) -> Result<PutResult, Failure> {
    match result {
        Ok(OpResponse::Put(written)) => Ok(written),
        result => Err(into_failure(result)),
    }
}

/// Why a write was not done as it was asked.
fn into_failure(result: OpOutcome) -> Failure {
    match result {
        Err(refusal) => failure::refusal(refusal),
        Ok(done) => failure::unexpected_response(&Response::Written { results: vec![Ok(done)] }),
    }
}
