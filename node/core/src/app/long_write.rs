//! Drives a write that is too large for one log entry. `state::long_write` describes its steps.
//!
//! After a failure, the leader's maintenance ends the write.

use std::{sync::Arc, time::Duration};

use kvfleet_api::{Code, error::Outcome};
use tokio::time::{Instant, timeout_at};

use super::{blocking::blocking, failure, propose::WriteOutcome, service::App, staged_pages};
use crate::{
    limits::scheduler,
    protocol::problem::Failure,
    raft::{ForwardCost, ProposeError, ReadPoint},
    state::{
        ApplyError, Command, LongWriteStep, OpOutcome, Operation, PageWrite, Refusal, Response, Slice, TenantId, View, WorkLimit, Write,
        WritePart,
    },
};

/// Other tenants wait for one slice at most. It takes less time than a value of 1 MiB.
const SLICE: WorkLimit = WorkLimit {
    rows: 256,
    bytes: 256 << 10,
};
/// The values and pages of a write in one entry.
const MAX_ENTRY_BYTES: u64 = 16 << 20;
/// Limit on the wait for other long writes, and on the check of the conditions.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Whether the write exceeds a limit of one entry, even with drafts for its new collections.
pub fn is_long_write(write: &Write) -> bool {
    let (mut pages, mut bytes, has_drafts) = (0, 0, staged_pages::is_needed(write));
    for operation in &write.operations {
        match operation {
            Operation::PutPaged(put) if has_drafts && staged_pages::is_large_and_new(put) => {}
            Operation::PutPaged(put) => {
                pages += put.pages.len();
                bytes += put.pages.iter().map(PageWrite::bytes).sum::<u64>();
            }
            other => bytes += other.key().len() as u64 + other.value_bytes(),
        }
    }
    write.checks.len() + write.operations.len() > Write::MAX_PARTS || pages > Write::MAX_PAGES || bytes > MAX_ENTRY_BYTES
}

struct Driver<'a> {
    app: &'a App,
    tenant: TenantId,
    id: u64,
    term: u64,
}

impl App {
    /// Like [`App::commit`], but only on the leader. Each step has its own request timeout.
    pub async fn commit_long(&self, write: &Arc<Write>, term: Option<u64>) -> Result<WriteOutcome, Failure> {
        let outcome = Outcome::NotApplied;
        let term = term.or(self.leader().own_term()).ok_or(ProposeError::NoLeader { outcome })?;
        self.pay_page_debt(write.tenant, super::page_debt::added_bytes(write), self.deadline(None)?)
            .await;
        let deadline = Instant::now() + TIMEOUT;
        let turn = timeout_at(deadline, self.group.long_write_turn())
            .await
            .unwrap_or(Err(ProposeError::Deadline { outcome }));
        let _turn = turn.map_err(|error| failure::not_applied(error.into()))?;
        self.group
            .check_long_write_space(write)
            .map_err(|shortage| Failure::new(Code::InsufficientStorage, shortage.to_string()).outcome(outcome))?;
        let driver = Driver {
            app: self,
            tenant: write.tenant,
            // A write stages only after its `Begin` is applied, so a later one has a higher id.
            id: self.views.peek().applied().map_or(0, |applied| applied.index),
            term,
        };
        if let Some(refusal) = driver.stage(write).await.map_err(failure::not_applied)? {
            let part = WritePart::Check(0);
            return Ok(WriteOutcome::Refused { part, refusal });
        }
        let notifications = write.notifications;
        driver.propose(LongWriteStep::Seal { notifications }).await?;
        let results = driver.finish().await.map_err(failure::outcome_unknown)?;
        Ok(WriteOutcome::Applied { succeeded: true, results })
    }

    /// Returns `view`, or a later one if a long write has locked the tenant in it.
    pub(super) async fn unlocked_view(&self, view: Arc<View>, tenant: TenantId, deadline: Instant) -> Result<Arc<View>, Failure> {
        if !view.is_locked(tenant) {
            return Ok(view);
        }
        drop(view);
        let later = Box::pin(self.views.wait_until(|view| !view.is_locked(tenant), deadline)).await;
        later.ok_or_else(|| failure::refusal(Refusal::TenantLocked))
    }

    /// Moves a read behind the long write of the tenant with this storage id, if it has one.
    pub async fn unlocked_point(&self, point: ReadPoint, tenant: TenantId, deadline: Instant) -> Result<ReadPoint, Failure> {
        let view = self.unlocked_view(point.view, tenant, deadline).await?;
        let now_ms = point.now_ms.max(view.clock_ms());
        Ok(ReadPoint { view, now_ms, ..point })
    }
}

impl Driver<'_> {
    /// Locks the tenant, and fills the journal. Returns the refusal of a condition or a quota.
    async fn stage(&self, write: &Arc<Write>) -> Result<Option<Refusal>, Failure> {
        self.propose(LongWriteStep::Begin).await?;
        let (view, checked) = (self.app.views.latest(), Arc::clone(write));
        let check = move || match view.check_long_write(&checked, scheduler::checkpoint) {
            Ok(()) => Ok(None),
            Err(ApplyError::Refused(refusal)) => Ok(Some(refusal)),
            Err(ApplyError::Store(error)) => Err(error),
        };
        if let Some(refusal) = blocking(&self.app.pools.scans, self.tenant, Instant::now() + TIMEOUT, check).await? {
            return self.finish().await.map(|_| Some(refusal));
        }
        let may_grow = write.may_grow();
        for (number, slice) in (0..).zip(Slice::cut(&write.operations, SLICE)) {
            self.propose(LongWriteStep::Stage { number, slice, may_grow }).await?;
        }
        Ok(None)
    }

    async fn finish(&self) -> Result<Vec<OpOutcome>, Failure> {
        let mut results = Vec::new();
        while self.app.views.peek().is_locked(self.tenant) {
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

    async fn propose(&self, step: LongWriteStep) -> Result<Vec<OpOutcome>, Failure> {
        let Driver { app, tenant, id, term } = *self;
        let cost = ForwardCost {
            only_in_term: Some(term),
            ..ForwardCost::default()
        };
        match app
            .group
            .propose_with_cost(Command::LongWrite { tenant, id, step }, cost, app.deadline(None)?)
            .await?
        {
            Response::Written { results } => Ok(results),
            Response::Refused(refusal) => Err(app.command_refused(refusal)),
            other => Err(failure::unexpected_response(&other)),
        }
    }
}
