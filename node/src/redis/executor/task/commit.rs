//! Commits a round. The outcome of its write decides whether its units get their replies, run again or fail.

use std::{sync::Arc, time::Duration};

use kvfleet_api::{Code, Problem};
use kvfleet_node_core::{
    app::{self, TenantLock, WriteOutcome},
    protocol::problem::Failure,
};
use kvfleet_node_state::state::{Exemption, OpOutcome, Refusal, Write};
use tokio::time::{Instant, sleep};

use super::{Executor, lacks_space};
use crate::redis::executor::{backlog::Backlog, decision::Basis, keyspace::Effect, overlay, retry::Ended, round::Round};
use crate::redis::outcome::{deposed, is_unknown};

/// The state machine gives a record at least 1 ms, and the shard's clock may lag by another.
const MIN_LIFETIME: Duration = Duration::from_millis(2);

/// Whether a round whose condition has failed runs again under its tenant's lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Locking {
    Never,
    /// Only if its unit has lost twice against an expiry.
    AfterExpiries,
    Always,
}

impl Executor {
    /// Proposes the write of a round, and waits for its outcome.
    pub(super) async fn commit(
        &mut self,
        mut round: Round,
        write: Write,
        basis: Basis,
        lock: Option<&TenantLock<'_>>,
    ) -> Result<(), Failure> {
        // The round has ended between a push and the pops that wait for it. Redis does both in one step, so reads must go through the
        // executor until a later round has served those pops.
        if round.ready.first().is_some() {
            self.unserved_push = Some(self.shared.direct_reads.close());
        }
        self.notifier.before_commit(&round, &write).await;
        if !write.has_changes() {
            // `next_step` has required a read barrier for this round, so it needs no log entry.
            self.notifier.after_commit(&mut round, &[]).await;
            self.retry.record(Ended::Committed);
            self.finish(round, &write, &[]);
            return Ok(());
        }
        let term = round.required_term();
        // A view behind a barrier has every revocation that was acknowledged before the commands arrived.
        let admitted_at = (basis == Basis::LatestView).then(|| round.overlay.view.revision());
        let is_long = lock.is_some() || app::is_long_write(&write);
        let mut write = Arc::new(write);
        let started = Instant::now();
        // The write is proposed at most twice. If it is refused for lack of space, nothing was applied. It is then sent again if it
        // qualifies for an exemption, so that consumers can drain a full queue.
        let outcome = loop {
            let outcome = if is_long {
                Box::pin(self.commit_long(&round, &write, admitted_at, lock)).await
            } else {
                let deadline = self.app.deadline(None)?;
                self.app.commit(&round.overlay.tenant, &write, term, admitted_at, deadline).await
            };
            match (write.exemption == Exemption::None && lacks_space(&outcome)).then(|| Self::exemption(&round, &write, &outcome)) {
                None | Some(Exemption::None) => break outcome,
                Some(exemption) => Arc::make_mut(&mut write).exemption = exemption,
            }
        };
        self.record_commit_time(&round, started.elapsed());

        let may_lock = lock.is_none() && !self.backlog.is_abandoned(round.pops.first_pop());
        let locking = match (may_lock, is_long) {
            (false, _) => Locking::Never,
            (true, false) => Locking::AfterExpiries,
            (true, true) => Locking::Always,
        };
        self.conclude(round, &write, outcome, locking, Ended::Committed).await;
        Ok(())
    }

    pub(super) fn record_commit_time(&self, round: &Round, time: Duration) {
        for queued in self.backlog.queue.iter().take(round.progress.len()) {
            queued.job.client.timing.add_commit(time);
        }
    }

    /// Handles the outcome of a round's write. The round's jobs must be the first of the queue.
    pub(super) async fn conclude(
        &mut self,
        mut round: Round,
        write: &Write,
        outcome: Result<WriteOutcome, Failure>,
        locking: Locking,
        if_applied: Ended,
    ) {
        let term = round.required_term();
        match outcome {
            Ok(WriteOutcome::Applied { results, .. }) => {
                // No later command may see a key whose expiry passed during the round.
                if round.overlay.next_expiry_ms <= self.app.latest_view().clock_ms() {
                    sleep(MIN_LIFETIME).await;
                }
                self.notifier.after_commit(&mut round, &results).await;
                self.retry.record(if_applied);
                self.finish(round, write, &results);
            }
            Ok(WriteOutcome::Refused {
                refusal: Refusal::PreconditionFailed { .. },
                ..
            }) => {
                // A key has changed since the round read it, and nothing was applied. The units are still queued. They run again under a
                // lock, or half of them after a read barrier.
                let may_lock = locking != Locking::Never;
                let needs_lock = may_lock && (locking == Locking::Always || self.repeats_expiry_conflict(&round));
                let ended = if needs_lock { Ended::NeedsLock } else { Ended::Conflict };
                self.retry.record(ended(round.units));
                if round.units == 1 && !needs_lock {
                    // Other connections must not wait for a key that REST keeps writing.
                    self.backlog.postpone_first();
                }
                self.discard(round);
            }
            // Nothing was applied. Shorter rounds find the unit that has caused the refusal, such as one above the quota.
            Ok(WriteOutcome::Refused { refusal, .. }) => self.refuse(round, overlay::plan::refused(refusal)),
            // The next round waits for the end of the freeze, finds that the tenant has left, or admits the commands again.
            Err(failure) if app::is_moving(&failure.0) || app::is_access_changed(&failure.0) => {
                self.retry.record(Ended::Outdated);
                self.discard(round);
            }
            // The write may still be applied, so its units must not run again. Subscribers are disconnected, because it is unknown whether
            // they should get its messages.
            Err(failure) if is_unknown(&failure.0) => {
                round.effects.iter().for_each(Effect::disconnect_recipients);
                self.notifier.after_unknown_outcome(&round);
                self.fail(round, failure);
            }
            // In the remaining cases the write was not applied. A round that is bound to a lost term is divided, because some of its units
            // may not depend on that term.
            Err(_) if term.is_some() && term != self.app.leader().own_term() => self.refuse(round, deposed()),
            // A shorter round would fail for the same reason.
            Err(failure) if matches!(failure.0.code, Code::NoLeader | Code::DeadlineExceeded | Code::Draining) => self.fail(round, failure),
            Err(failure) => self.refuse(round, failure),
        }
    }

    /// Returns the exemption with which a write is sent again after a refusal for lack of space.
    fn exemption(round: &Round, write: &Write, refused: &Result<WriteOutcome, Failure>) -> Exemption {
        // The quotas are checked key by key, so a tenant above them needs the exemption for a unit that deletes more than it writes.
        let is_disk_full = matches!(refused, Err(Failure(problem)) if problem.code == Code::InsufficientStorage);
        let may_shrink = round.draining.has_changed_collection || (round.units == 1 && !is_disk_full);

        if may_shrink && round.overlay.adds_nothing(write) {
            Exemption::Shrinks
        } else {
            round.draining.exemption()
        }
    }

    /// Runs half of a round next, because some of its units may succeed without the others. Fails a unit that has run alone.
    pub(super) fn refuse(&mut self, round: Round, failure: Failure) {
        if round.units <= 1 {
            return self.fail(round, failure);
        }
        self.retry.record(Ended::Refused(round.units));
        self.discard(round);
    }

    /// Fails the units of a round. A blocking pop keeps waiting, unless it has caused the failure or may have taken an element.
    fn fail(&mut self, round: Round, Failure(problem): Failure) {
        let problem: Arc<Problem> = problem.into();
        let at_least = usize::from(round.units == 1);
        let counts: Vec<_> = round
            .progress
            .iter()
            .map(|progress| (progress.outcomes.len() + usize::from(progress.has_step())).max(at_least))
            .collect();
        self.backlog.fail(&counts, &problem);
        if round.units == 1 || is_unknown(&problem) {
            for mut queued in round.served.keys().filter_map(|ticket| self.backlog.blocked.remove(*ticket)) {
                queued.job.fail(1, &problem);
                queued.hand_back();
            }
        } else {
            self.backlog.blocked.leave_to_next_poll();
        }
        self.discard(round);
    }

    pub(super) fn discard(&self, round: Round) {
        round.overlay.retain(&self.state.values, &[], &[]);
    }

    /// Makes a committed round visible.
    fn finish(&mut self, round: Round, write: &Write, results: &[OpOutcome]) {
        let overlay = round.overlay;
        overlay.retain(&self.state.values, &write.operations, results);
        let Backlog { queue, blocked, .. } = &mut self.backlog;
        self.state.finish(&overlay, round.effects);
        let memory = overlay.budget.take_memory().map(Arc::new);
        blocked.ready = round.ready;
        for (ticket, outcome) in round.served {
            let Some(mut queued) = blocked.remove(ticket) else { continue };
            queued.job.memory.clone_from(&memory);
            queued.job.finish_marked(outcome);
            queued.hand_back();
        }
        for (mut queued, progress) in queue.drain(..round.progress.len()).zip(round.progress) {
            let must_wait = progress.outcomes.is_empty() && !progress.has_step();
            let job = &mut queued.job;
            job.has_written |= progress.has_step();
            progress.outcomes.into_iter().for_each(|outcome| job.finish_marked(outcome));
            if let (Some(unit), Some(next)) = (job.units.front_mut(), progress.next) {
                *unit = next;
            }
            if must_wait {
                blocked.add(queued);
            } else {
                job.database = progress.database;
                job.watches = progress.watches;
                job.memory = memory.clone();
                queued.hand_back();
            }
        }
        let watches = self.state.watches.lock();
        overlay.written().for_each(|key| watches.record_write(key));
    }
}
