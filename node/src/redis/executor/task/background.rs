//! Commits independent rounds in the background, so that the next round need not wait for them.
//!
//! An independent round is only a conditional write, like one of REST. The next round runs on a view of applied writes, and never on the
//! overlay of a round in flight. So no reply depends on a write that may still fail. Every other round runs alone.

use std::{pin::pin, sync::Arc};

use kvfleet_api::Code;
use kvfleet_node_core::{app, protocol::problem::Failure};
use kvfleet_node_state::state::Write;
use tokio::time::Instant;

use super::{Executor, commit::Locking, lacks_space};
use crate::redis::executor::{
    in_flight::{self, EndedRound, InFlightRound},
    retry::Ended,
    round::Round,
};
use crate::redis::job::Unit;
use crate::redis::outcome::is_unknown;

impl Executor {
    /// Whether the next round may run now.
    pub(super) fn may_run(&self) -> bool {
        self.min_jobs().is_some_and(|count| self.backlog.queue.len() >= count)
    }

    /// The number of queued jobs that the next round needs. `None` if it must wait for a round in flight: beside those, a round must be
    /// cheap and likely to be independent.
    pub(super) fn min_jobs(&self) -> Option<usize> {
        if self.in_flight.is_empty() {
            return Some(0);
        }

        if !self.retry.may_overlap() || self.backlog.has_ready_pops() {
            return None;
        }
        let count = self.in_flight.min_jobs()?;
        let is_cheap_write = self.backlog.queue.front().is_none_or(|first| {
            let is_flush = matches!(first.job.units.front(), Some(Unit::Flush(_)));
            !is_flush && self.backlog.is_short() && self.backlog.may_write(self.retry.max_units())
        });
        is_cheap_write.then_some(count)
    }

    /// Whether a round that may be committed needs no order with the rounds before and after it.
    pub(super) fn is_independent(&self, round: &Round, write: &Write) -> bool {
        let is_small = round.overlay.budget.work_bytes() <= in_flight::MAX_BYTES && !app::takes_several_entries(write);
        // The search for the unit that causes a refusal needs one round at a time, and so does a round under the lock.
        let mut jobs = self.backlog.queue.iter().take(round.progress.len());
        let is_retry = self.retry.runs_alone() || jobs.any(|queued| queued.job.had_expiry_conflict);

        is_small
            && !is_retry
            && write.notifications.is_none()
            && round.has_only_replies()
            && !self.shared.tracker.is_active()
            && !self.in_flight.writes_any_read_of(&round.overlay)
    }

    /// Proposes the write of an independent round, whose jobs leave the queue until it has ended.
    pub(super) fn commit_in_background(&mut self, round: Round, write: Write) -> Result<(), Failure> {
        let app = self.app.clone();
        let deadline = app.deadline(None)?;
        let mut work = app.begin_tenant_work(self.tenant);
        let tenant = Arc::clone(&round.overlay.tenant);
        let admitted_at = Some(round.overlay.view.revision());
        let in_flight = InFlightRound {
            jobs: self.backlog.queue.drain(..round.progress.len()).collect(),
            round,
            write: Arc::new(write),
            started: Instant::now(),
        };

        let write = Arc::clone(&in_flight.write);
        let commit = async move { work.run(pin!(app.commit(&tenant, &write, None, admitted_at, deadline))).await };
        self.in_flight.push(in_flight, commit);
        Ok(())
    }

    /// Concludes `oldest`, and the rounds after it that have ended too.
    pub(super) async fn conclude_finished(&mut self, oldest: EndedRound) {
        let mut work = self.app.begin_tenant_work(self.tenant);
        let conclude_all = async {
            let mut next = Some(oldest);
            while let Some(ended) = next {
                self.conclude_in_flight(ended).await;
                next = self.in_flight.try_next();
            }
        };
        work.run(pin!(conclude_all)).await;
    }

    async fn conclude_in_flight(&mut self, ended: EndedRound) {
        let InFlightRound {
            mut round, write, jobs, ..
        } = ended.in_flight;
        jobs.into_iter().rev().for_each(|queued| self.backlog.queue.push_front(queued));
        self.record_commit_time(&round, ended.commit_time);

        // Another round in flight may have taken the space that a sweep or an eviction freed. Nothing was applied, so the units run again
        // alone, where they can also get an exemption.
        let is_overloaded = matches!(&ended.outcome, Err(Failure(problem)) if problem.code == Code::Overloaded && !is_unknown(problem) && !app::is_moving(problem));
        if is_overloaded || lacks_space(&ended.outcome) {
            self.retry.record(Ended::Crowded(round.units));
            return self.discard(round);
        }

        // A poll may have found keys for blocked pops since the round ran.
        round.ready = self.backlog.blocked.ready.clone();
        self.conclude(round, &write, ended.outcome, Locking::AfterExpiries, Ended::CommittedInFlight)
            .await;
    }
}
