//! Proposes a write. If the quota refuses it and nothing was applied, space is freed and the write is proposed again. A partly applied
//! write is never retried, because its operations would be applied twice or out of order.

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{
    failure,
    reclaim::{eviction::Eviction, sweep::SweepResult},
    service::App,
};
use crate::{
    protocol::problem::Failure,
    raft::ForwardCost,
    state::{Command, OpOutcome, Refusal, Response, Tenant, Write, WritePart},
};

/// Maximum proposals of a write that exceeds its tenant's quota. Between attempts, expired records are swept until the write should fit, so
/// a further attempt is needed only if concurrent writes take that space. Each attempt logs the value again.
const MAX_ATTEMPTS: u32 = 4;

/// The result of a write of one or more operations.
#[derive(Clone, Debug)]
pub enum WriteOutcome {
    /// The operations were executed: the main branch if all checks passed, and the else branch otherwise.
    Applied {
        /// Whether all checks passed.
        succeeded: bool,
        /// One result per operation.
        results: Vec<OpOutcome>,
    },
    /// Nothing was applied, because `part` was refused.
    Refused { part: WritePart, refusal: Refusal },
}

impl App {
    /// Proposes the write that `build` returns, which needs `charge` bytes of quota. Between attempts, expired records are swept, and with
    /// `eviction` more victims are chosen.
    pub(super) async fn propose_with_retries(
        &self,
        mut cost: ForwardCost,
        tenant: &Tenant,
        build: impl Fn() -> Write,
        charge: u64,
        mut eviction: Option<&mut Eviction<'_>>,
        deadline: Instant,
    ) -> Result<WriteOutcome, Failure> {
        for _ in 0..MAX_ATTEMPTS {
            let mut write = build();
            write.victims = eviction.as_ref().and_then(|eviction| eviction.victims.clone()).unwrap_or_default();
            let outcome = self.propose_write(cost, write, deadline).await?;
            // The leader counts the request once, however often it is proposed.
            cost.requests = 0;
            // Expired records may be using up the quota. The leader's background sweep would come too late for this request.
            let mut swept = None;
            if outcome.is_refused_for(Refusal::waits_for_sweep) {
                // The slow paths are boxed to keep the future of the hot path small.
                swept = Some(Box::pin(self.sweep_for_quota(tenant, charge, deadline)).await?);
            }
            match (eviction.as_deref_mut(), swept) {
                (Some(eviction), _) => {
                    if !outcome.is_refused_for(Refusal::is_quota) || !Box::pin(self.evict_more(eviction, deadline)).await? {
                        return Ok(outcome);
                    }
                }
                (None, None) => return Ok(outcome),
                (None, Some(SweepResult::Progress)) => {}
                // Other writes may have freed space, so try one last time.
                (None, Some(SweepResult::NoneLeft)) => return Box::pin(self.propose_write(cost, build(), deadline)).await,
                (None, Some(SweepResult::Inconclusive)) => break,
            }
        }
        if eviction.is_none() {
            return Err(failure::not_applied(failure::sweep_incomplete()));
        }
        let detail = "concurrent writes used the space that was freed in the cache on every attempt; try again";
        Err(failure::not_applied(Failure::new(Code::Overloaded, detail)))
    }

    pub(super) async fn propose_write(&self, cost: ForwardCost, write: Write, deadline: Instant) -> Result<WriteOutcome, Failure> {
        match self.group.propose_with_cost(Command::Write(write), cost, deadline).await? {
            Response::Written { results } => Ok(WriteOutcome::Applied { succeeded: true, results }),
            Response::Otherwise { results, .. } => Ok(WriteOutcome::Applied { succeeded: false, results }),
            Response::NotWritten { part, refusal } => Ok(WriteOutcome::Refused { part, refusal }),
            Response::Refused(refusal) => Err(self.command_refused(refusal)),
            other => Err(failure::unexpected_response(&other)),
        }
    }

    /// Whether `bytes` fit the quota only after a sweep, if at all.
    pub(super) fn needs_sweep(&self, tenant: &Tenant, bytes: u64) -> bool {
        let quota = self.views.latest().check_quota(tenant, bytes);
        quota.is_err_and(|refusal| refusal.waits_for_sweep())
    }

    /// Sweeps the tenant's expired records until the write should fit or none remain.
    pub(super) async fn sweep_for_quota(&self, tenant: &Tenant, charge: u64, deadline: Instant) -> Result<SweepResult, Failure> {
        loop {
            let swept = self.sweeper.sweep(tenant.id, deadline).await.map_err(failure::not_applied)?;
            if swept != SweepResult::Progress || self.views.latest().check_quota(tenant, charge).is_ok() {
                return Ok(swept);
            }
        }
    }
}

impl WriteOutcome {
    /// Returns the result of a write of one operation.
    pub(crate) fn into_single(self) -> Result<OpOutcome, Failure> {
        match self {
            WriteOutcome::Applied { mut results, .. } => results.pop().ok_or_else(|| failure::unexpected_response(&Response::None)),
            WriteOutcome::Refused { refusal, .. } => Ok(Err(refusal)),
        }
    }

    /// Whether nothing was applied and at least one refusal matches `predicate`.
    fn is_refused_for(&self, predicate: impl Fn(&Refusal) -> bool) -> bool {
        match self {
            WriteOutcome::Refused { refusal, .. } => predicate(refusal),
            WriteOutcome::Applied { results, .. } => {
                let mut refusals = results.iter().map(|result| result.as_ref().err());
                refusals.clone().all(|refusal| refusal.is_some()) && refusals.any(|refusal| refusal.is_some_and(&predicate))
            }
        }
    }
}
