//! Commits a round as a long write, and runs a round under its tenant's lock.
//!
//! A round usually runs without a lock, and its conditions fail if a key has changed or expired meanwhile. If the round has read thousands
//! of keys that expire one by one, that happens at every attempt. So such a round runs again after the lock is taken: REST writes then
//! wait, and the records count as they were at the time of the lock.

use std::sync::Arc;

use kvfleet_node_core::{
    app::{TenantLock, WriteOutcome},
    protocol::problem::Failure,
};
use kvfleet_node_state::state::{Refusal, Write};
use tokio::time::Instant;

use super::{Executor, lacks_space};
use crate::redis::executor::{decision::Basis, round::Round};

impl Executor {
    /// The tenant's other commands wait for it without timing out, as they do in Redis.
    pub(super) async fn commit_long(
        &mut self,
        round: &Round,
        write: &Arc<Write>,
        admitted_at: Option<u64>,
        lock: Option<&TenantLock<'_>>,
    ) -> Result<WriteOutcome, Failure> {
        let _closed = self.shared.direct_reads.close();
        let backlog = &self.backlog;
        let pop = round.pops.first_pop();
        let is_wanted = move || !backlog.is_abandoned(pop);
        let outcome = match lock {
            Some(lock) => lock.commit(write, is_wanted).await,
            None => self.app.commit_long(write, round.required_term(), admitted_at, is_wanted).await,
        };

        // A conflict or a failure of the shard can repeat without progress, so its time counts.
        let has_progressed = match &outcome {
            Ok(WriteOutcome::Refused {
                refusal: Refusal::PreconditionFailed { .. },
                ..
            }) => !is_wanted(),
            Ok(_) => true,
            Err(_) => lacks_space(&outcome),
        };
        if has_progressed {
            self.backlog.resumed_at = Some(Instant::now());
        }
        outcome
    }

    /// Records the conflict of a short write. Returns whether its unit has run alone, and has now lost twice against an expiry.
    pub(super) fn repeats_expiry_conflict(&mut self, round: &Round) -> bool {
        let view = self.app.latest_view();
        let may_be_expiry = round.overlay.next_expiry_ms <= view.clock_ms();
        let is_single_command = round.units == 1 && round.served.is_empty();
        if !may_be_expiry || !is_single_command {
            return false;
        }
        let Some(queued) = self.backlog.queue.front_mut() else {
            return false;
        };
        std::mem::replace(&mut queued.job.had_expiry_conflict, true)
    }

    /// Runs and commits one round under the lock. The request timeout bounds its run, and each step of its write.
    pub(super) async fn locked_round(&mut self) -> Result<(), Failure> {
        let app = self.app.clone();
        let _closed = self.shared.direct_reads.close();
        let tenant = app.latest_view().storage_id(self.tenant);
        // The next round runs without a lock, and reports a failure that lasts.
        let Ok(lock) = app.lock_tenant(tenant).await else {
            return Ok(());
        };

        // The log entry of the lock has confirmed the leader, and has recorded the time.
        let result = match lock.point() {
            Some(point) => self.round(point, Basis::RecordedTime, Some(&lock)).await,
            None => Ok(()),
        };

        if let Err(Failure(problem)) = lock.release().await {
            tracing::debug!(problem.detail, "cannot unlock a tenant; the leader's maintenance will");
        }
        result
    }
}
