//! The jobs that an executor holds. Each connection has at most one job, which bounds them.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use kvfleet_api::{Code, Problem};
use kvfleet_node_core::protocol::problem::Failure;
use kvfleet_redis::escape::record_key;
use tokio::{sync::mpsc, time::Instant};

use super::blocked::{BlockedPops, Ticket};
use crate::redis::job::{Call, Job, Queued, Unit};
use crate::redis::outcome::Outcome;

const SHORT_CALLS: usize = 64;
/// Limits of [`next_keys`].
const NEXT_CALLS: usize = 256;
const NEXT_KEYS: usize = 1_024;
const MAX_NEXT_KEY_BYTES: usize = 1_024;

#[derive(Default)]
pub(crate) struct Backlog {
    pub(crate) queue: VecDeque<Queued>,
    pub(crate) blocked: BlockedPops,
    /// The end of the last long write. The time before it does not count towards a timeout.
    pub(crate) resumed_at: Option<Instant>,
}

/// The position of a unit in the backlog.
#[derive(Clone, Copy)]
pub(crate) enum UnitId {
    Queued { job: usize, unit: usize },
    Blocked(Ticket),
}

/// Iterates over the record keys that the next commands name. They are a hint: a SELECT among the commands is ignored.
pub(crate) fn next_keys<'a>(jobs: impl Iterator<Item = &'a Job>) -> impl Iterator<Item = String> {
    let calls = jobs.flat_map(|job| job.units.iter().flat_map(Unit::calls).map(|call| (job.database, call)));
    let keys = calls.take(NEXT_CALLS).flat_map(|(database, call)| {
        let keys = call.command.find_keys(&call.words).into_iter().flatten();
        let keys = keys.filter(|key| key.len() <= MAX_NEXT_KEY_BYTES);
        keys.map(move |key| record_key(database, key))
    });
    keys.take(NEXT_KEYS)
}

impl Backlog {
    /// Queues the jobs that have arrived.
    pub(crate) fn receive(&mut self, inbox: &mut mpsc::UnboundedReceiver<Queued>) {
        self.queue.extend(std::iter::from_fn(|| inbox.try_recv().ok()));
    }

    /// Whether there is work for a round.
    pub(crate) fn is_runnable(&self) -> bool {
        !self.queue.is_empty() || self.has_ready_pops()
    }

    pub(crate) fn has_ready_pops(&self) -> bool {
        self.blocked.ready.first().is_some() && self.blocked.count() > 0
    }

    pub(crate) fn may_write(&self, max_units: usize) -> bool {
        let units = self.queue.iter().flat_map(|queued| &queued.job.units);
        self.has_ready_pops() || units.take(max_units).any(Unit::may_write)
    }

    /// Whether the next round is likely to fit into the budget of a task.
    pub(crate) fn is_short(&self) -> bool {
        let mut calls = self.queue.iter().flat_map(|queued| &queued.job.units).flat_map(Unit::calls);
        calls.by_ref().take(SHORT_CALLS).all(Call::uses_only_keys) && calls.next().is_none()
    }

    pub(crate) fn get(&self, id: UnitId) -> Option<(&Queued, &Unit)> {
        let (queued, unit) = match id {
            UnitId::Queued { job, unit } => (self.queue.get(job)?, unit),
            UnitId::Blocked(ticket) => (self.blocked.get(ticket)?, 0),
        };
        Some((queued, queued.job.units.get(unit)?))
    }

    /// Whether there is such a unit, and its client no longer waits.
    pub(crate) fn is_abandoned(&self, id: Option<UnitId>) -> bool {
        id.and_then(|id| self.get(id)).is_some_and(|(queued, _)| queued.is_abandoned())
    }

    /// Replaces a unit with its outcome, so that it does not run again.
    pub(crate) fn settle(&mut self, id: UnitId, outcome: Outcome) {
        let (queued, unit) = match id {
            UnitId::Queued { job, unit } => (self.queue.get_mut(job), unit),
            UnitId::Blocked(ticket) => (self.blocked.get_mut(ticket), 0),
        };
        if let Some(unit) = queued.and_then(|queued| queued.job.units.get_mut(unit)) {
            *unit = Unit::Done(unit.name(), unit.total(outcome));
        }
    }

    /// Lets the other jobs run before a unit that cannot proceed. Blocked pops keep their turn: any round that reads their list serves them.
    pub(crate) fn postpone_first(&mut self) {
        if !self.queue.is_empty() {
            self.queue.rotate_left(1);
            self.blocked.leave_to_next_poll();
        }
    }

    /// Fails the first unit of each job that has waited for `timeout`. A pop whose client has left must take no element.
    pub(crate) fn drop_late_jobs(&mut self, timeout: Duration) {
        while let Some(abandoned) = self
            .queue
            .iter()
            .position(Queued::is_abandoned)
            .and_then(|index| self.queue.remove(index))
        {
            abandoned.hand_back();
        }
        let may_be_late = self.resumed_at.is_none_or(|at| at.elapsed() > timeout);
        while may_be_late && self.queue.front().is_some_and(|first| first.job.queued_at.elapsed() > timeout) {
            let detail = "the command timed out waiting for other commands, for memory or for conflicting REST writes; try again";
            self.fail(&[1], &Failure::new(Code::DeadlineExceeded, detail).0.into());
        }
    }

    /// Fails this many units of each of the first jobs. A job with a count of 0 stays queued.
    pub(crate) fn fail(&mut self, counts: &[usize], problem: &Arc<Problem>) {
        let rest = self.queue.split_off(counts.len());
        for (mut queued, count) in std::mem::replace(&mut self.queue, rest).into_iter().zip(counts).rev() {
            if *count == 0 {
                self.queue.push_front(queued);
            } else {
                queued.job.fail(*count, problem);
                queued.hand_back();
            }
        }
    }

    /// Fails every queued unit. Blocked pops keep waiting.
    pub(crate) fn fail_all(&mut self, problem: &Arc<Problem>) {
        self.fail(&vec![usize::MAX; self.queue.len()], problem);
        self.blocked.leave_to_next_poll();
    }
}
