//! Proposes the steps of a long write, from `Begin` to the last `Finish`.

use std::sync::Arc;

use kvfleet_api::{Code, error::Outcome};
use tokio::{
    sync::MutexGuard,
    time::{Instant, timeout_at},
};

use super::limits::{SLICE, TEST_SLICE, TIMEOUT};
use crate::{
    app::{blocking::blocking, failure, propose::WriteOutcome, service::App},
    limits::scheduler,
    protocol::problem::Failure,
    raft::{ForwardCost, ProposeError, ReadPoint},
    state::{ApplyError, Command, LongWriteStep, OpOutcome, Refusal, Response, Slice, TenantId, Write, WritePart},
};

/// The right to begin the shard's next long write.
pub(super) struct Turn<'a> {
    app: &'a App,
    term: u64,
    _guard: MutexGuard<'a, ()>,
}

/// A long write that has begun. If it is dropped without [`TenantLock::release`], the leader's maintenance unlocks the tenant.
pub struct TenantLock<'a> {
    turn: Turn<'a>,
    tenant: TenantId,
    id: u64,
}

impl<'a> Turn<'a> {
    /// Fails unless this member leads. With a `term`, later steps also fail unless it leads in that term.
    pub(super) async fn take(app: &'a App, term: Option<u64>) -> Result<Self, Failure> {
        let outcome = Outcome::NotApplied;
        let term = term.or(app.leader().own_term()).ok_or(ProposeError::NoLeader { outcome })?;
        let guard = timeout_at(Instant::now() + TIMEOUT, app.group.long_write_turn())
            .await
            .unwrap_or(Err(ProposeError::Deadline { outcome }))
            .map_err(|error| failure::not_applied(error.into()))?;
        Ok(Turn { app, term, _guard: guard })
    }

    pub(super) async fn lock(self, tenant: TenantId) -> Result<TenantLock<'a>, Failure> {
        // A write stages only after its `Begin` is applied, so a later one has a higher id.
        let id = self.app.views.peek().applied().map_or(0, |applied| applied.index);
        let lock = TenantLock { turn: self, tenant, id };
        lock.propose(LongWriteStep::Begin).await.map_err(failure::not_applied)?;
        Ok(lock)
    }
}

impl TenantLock<'_> {
    /// Returns the records and the time against which [`TenantLock::commit`] checks the conditions. It includes every write that was
    /// acknowledged before the lock. Returns `None` if the tenant was replaced or deleted, or if the lock has ended.
    pub fn point(&self) -> Option<ReadPoint> {
        let view = self.turn.app.views.latest();
        view.long_write().filter(|write| write.id == self.id)?;
        let view = Arc::new(view.at_lock(self.tenant)?);
        let now_ms = view.clock_ms();
        Some(ReadPoint { view, now_ms, age: None })
    }

    /// Like [`App::commit_long`]. An applied write unlocks the tenant. After a refusal by a quota, the same write may be sent again with
    /// an exemption.
    pub async fn commit(&self, write: &Arc<Write>, is_wanted: impl Fn() -> bool) -> Result<WriteOutcome, Failure> {
        let app = self.turn.app;
        let refused = |refusal| {
            let part = WritePart::Check(0);
            Ok(WriteOutcome::Refused { part, refusal })
        };

        app.check_long_write_space(write)?;
        if let Some(refusal) = self.check(write).await.map_err(failure::not_applied)? {
            return refused(refusal);
        }
        self.stage(write).await.map_err(failure::not_applied)?;
        if !is_wanted() {
            return refused(Refusal::PreconditionFailed { current: 0 });
        }

        let notifications = write.notifications;
        self.propose(LongWriteStep::Seal { notifications }).await?;
        let results = self.finish().await.map_err(failure::outcome_unknown)?;

        // The write is committed. If the eviction fails, the leader's maintenance continues it.
        if let Err(Failure(problem)) = app.shrink_cache(write).await {
            tracing::debug!(problem.detail, "cannot evict after a long write");
        }
        Ok(WriteOutcome::Applied { succeeded: true, results })
    }

    /// Unlocks the tenant, unless it is unlocked already. Discards the slices of a write without a seal.
    pub async fn release(self) -> Result<(), Failure> {
        self.finish().await.map(drop)
    }

    /// Returns the refusal of a condition or a quota.
    async fn check(&self, write: &Arc<Write>) -> Result<Option<Refusal>, Failure> {
        let app = self.turn.app;
        let view = app.views.latest();
        let write = Arc::clone(write);
        let check = move || match view.check_long_write(&write, scheduler::checkpoint) {
            Ok(()) => Ok(None),
            Err(ApplyError::Refused(refusal)) => Ok(Some(refusal)),
            Err(ApplyError::Store(error)) => Err(error),
        };

        match blocking(&app.pools.scans, self.tenant, Instant::now() + TIMEOUT, check).await? {
            // These refuse the whole command of a short write too, whose caller then waits for the end of a move.
            Some(refusal @ (Refusal::TenantMoving | Refusal::TenantUnknown | Refusal::TenantRestored)) => Err(app.command_refused(refusal)),
            refusal => Ok(refusal),
        }
    }

    async fn stage(&self, write: &Write) -> Result<(), Failure> {
        let may_grow = write.may_grow();
        for (number, slice) in (0..).zip(Slice::cut(&write.operations, TEST_SLICE.unwrap_or(SLICE))) {
            self.propose(LongWriteStep::Stage { number, slice, may_grow }).await?;
        }
        Ok(())
    }

    async fn finish(&self) -> Result<Vec<OpOutcome>, Failure> {
        let mut results = Vec::new();
        while self.is_held() {
            results.extend(self.propose(LongWriteStep::Finish).await?);
        }

        if let Some(Err(refusal)) = results.iter().find(|result| result.is_err()) {
            tracing::error!(tenant = self.tenant.0, ?refusal, "a part of a sealed write was refused");
            return Err(Failure::new(
                Code::Internal,
                "only a part of the write was applied; report this as a bug",
            ));
        }
        Ok(results)
    }

    fn is_held(&self) -> bool {
        self.turn.app.views.peek().long_write().is_some_and(|write| write.id == self.id)
    }

    async fn propose(&self, step: LongWriteStep) -> Result<Vec<OpOutcome>, Failure> {
        let app = self.turn.app;
        let command = Command::LongWrite {
            tenant: self.tenant,
            id: self.id,
            step,
        };
        let cost = ForwardCost {
            only_in_term: Some(self.turn.term),
            ..ForwardCost::default()
        };
        match app.group.propose_with_cost(command, cost, app.deadline(None)?).await? {
            Response::Written { results } => Ok(results),
            Response::Refused(refusal) => Err(app.command_refused(refusal)),
            other => Err(failure::unexpected_response(&other)),
        }
    }
}

impl App {
    pub(super) fn check_long_write_space(&self, write: &Write) -> Result<(), Failure> {
        let checked = self.group.check_long_write_space(write);
        checked.map_err(|shortage| failure::not_applied(Failure::new(Code::InsufficientStorage, shortage.to_string())))
    }
}
