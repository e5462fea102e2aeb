//! Drives a write that is too large for one log entry. `state::long_write` describes its steps.
//!
//! After a failure, the leader's maintenance ends the write.

mod limits;
mod lock;
mod quota;

use std::sync::Arc;

use tokio::time::Instant;

use self::{limits::TEST_SLICE, lock::Turn};
use super::{page_debt, staged_pages};
use crate::{
    app::{failure, propose::WriteOutcome, reclaim::sweep::SweepResult, service::App},
    protocol::problem::Failure,
    raft::{ProposeError, ReadPoint, has_access_changed},
    state::{Operation, PageWrite, Refusal, TenantId, View, Write},
};

pub use self::lock::TenantLock;

/// The values and pages of a write in one entry.
const MAX_ENTRY_BYTES: u64 = 16 << 20;

/// Whether the write exceeds a limit of one entry, even with drafts for its new collections.
pub fn is_long_write(write: &Write) -> bool {
    if TEST_SLICE.is_some() {
        return true;
    }

    let has_drafts = staged_pages::is_needed(write);
    let mut pages = 0;
    let mut bytes = 0;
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

impl App {
    /// Like [`App::commit`], but only on the leader. Each step has its own request timeout.
    ///
    /// `is_wanted` is called just before the seal. If it returns false, the write is refused as if a condition had failed.
    pub async fn commit_long(
        &self,
        write: &Arc<Write>,
        term: Option<u64>,
        admitted_at: Option<u64>,
        is_wanted: impl Fn() -> bool,
    ) -> Result<WriteOutcome, Failure> {
        self.page_debts
            .pay(write.tenant, page_debt::added_bytes(write), self.deadline(None)?)
            .await;
        let swept = self.free_quota(write).await.map_err(failure::not_applied)?;

        let turn = Turn::take(self, term).await?;
        // A write that cannot fit does not lock its tenant.
        self.check_long_write_space(write)?;
        let lock = turn.lock(write.tenant).await?;
        // This member has applied the lock, so its view has every revocation that was acknowledged before.
        if admitted_at.is_some_and(|revision| has_access_changed(&self.views.peek(), write.tenant, revision)) {
            lock.release().await.map_err(failure::not_applied)?;
            return Err(ProposeError::AccessChanged.into());
        }
        let outcome = lock.commit(write, is_wanted).await?;
        lock.release().await.map_err(failure::not_applied)?;

        match outcome {
            WriteOutcome::Refused { refusal, .. } if refusal.waits_for_sweep() && swept == SweepResult::Inconclusive => {
                Err(failure::not_applied(failure::sweep_incomplete()))
            }
            outcome => Ok(outcome),
        }
    }

    /// Locks the tenant with this storage id before its write is computed, so that no condition of that write can fail. Only the leader
    /// can. The caller must bound the time until [`TenantLock::release`], because the shard's other long writes wait.
    pub async fn lock_tenant(&self, tenant: TenantId) -> Result<TenantLock<'_>, Failure> {
        Turn::take(self, None).await?.lock(tenant).await
    }

    /// Returns `view`, or a later one if a long write has locked the tenant in it.
    pub(in crate::app) async fn unlocked_view(&self, view: Arc<View>, tenant: TenantId, deadline: Instant) -> Result<Arc<View>, Failure> {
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
