//! The leader's bounded queue of commands that wait to be proposed. It hands them to the proposer in batches of one log entry each.
//!
//! A push waits until there is capacity or its deadline passes. Small writes, large writes and other commands have separate queues with
//! separate capacity, which are served round-robin. So a small write waits for at most one entry of large writes at a time, and commands
//! that sweep, suspend or delete a tenant never wait behind that tenant's writes.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

use kvfleet_api::error::Outcome;
use tokio::{
    sync::{Notify, Semaphore, oneshot},
    time::{Instant, timeout_at},
};

use super::prepared::PreparedCommand;
use crate::raft::engine::encoding::ProposeAttempt;
use crate::raft::error::ProposeError;

/// Limit on the records that the writes of one entry read and change.
pub(super) const MAX_ENTRY_RECORDS: usize = 2_048;
/// Limit on the size of one entry. A write that exceeds either limit gets its own entry.
pub(super) const MAX_ENTRY_BYTES: usize = 1 << 20;
/// A write above this size counts as large.
const LARGE_BYTES: usize = 64 << 10;
/// A command takes one permit, plus one for each multiple of this size.
const PERMIT_BYTES: usize = 1 << 10;
/// Capacity per class: 16 MiB or 16,384 small writes, 32 MiB of large writes, and 4 MiB of other commands.
const CLASS_PERMITS: [usize; CLASSES] = [16 << 10, 32 << 10, 4 << 10];
/// Small writes, large writes and other commands.
const CLASSES: usize = 3;

pub(super) struct QueuedCommand {
    pub(super) prepared: PreparedCommand,
    pub(super) deadline: Instant,
    pub(super) responder: Responder,
}

/// Delivers a command's result. If dropped unused, it reports either that the command was not proposed or that the outcome is unknown.
pub(super) struct Responder {
    sender: Option<oneshot::Sender<ProposeAttempt>>,
    proposed: bool,
}

impl Responder {
    fn new(sender: oneshot::Sender<ProposeAttempt>) -> Self {
        Responder {
            sender: Some(sender),
            proposed: false,
        }
    }

    pub(super) fn send(mut self, attempt: ProposeAttempt) {
        if let Some(sender) = self.sender.take() {
            // The caller may have stopped waiting.
            let _ = sender.send(attempt);
        }
    }

    /// From here on the command may be applied even if no response is sent.
    pub(super) fn mark_proposed(&mut self) {
        self.proposed = true;
    }

    fn is_abandoned(&self) -> bool {
        self.sender.as_ref().is_none_or(oneshot::Sender::is_closed)
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        if let Some(sender) = self.sender.take() {
            let _ = sender.send(if self.proposed {
                ProposeAttempt::Done(Err(ProposeError::NoLeader { outcome: Outcome::Unknown }))
            } else {
                ProposeAttempt::NotProposed
            });
        }
    }
}

pub(crate) struct ProposalQueue {
    state: Mutex<State>,
    capacity: [Semaphore; CLASSES],
    /// Wakes the proposer.
    wakeup: Notify,
}

#[derive(Default)]
struct State {
    queues: [VecDeque<QueuedCommand>; CLASSES],
    /// The class from which the next batch is taken, unless it is empty.
    next_class: usize,
    /// The proposer is waiting for a command.
    is_idle: bool,
    /// The time of the proposer's next deadline check. `None` if there is no deadline.
    next_check: Option<Instant>,
    is_closed: bool,
}

impl ProposalQueue {
    pub(crate) fn new() -> Self {
        ProposalQueue {
            state: Mutex::default(),
            capacity: CLASS_PERMITS.map(Semaphore::new),
            wakeup: Notify::new(),
        }
    }

    /// Enqueues a command and returns the receiver of its result.
    ///
    /// # Errors
    /// Returns the result directly if the queue is closed or stays full until the deadline.
    pub(super) async fn push(
        &self,
        prepared: PreparedCommand,
        deadline: Instant,
    ) -> Result<oneshot::Receiver<ProposeAttempt>, ProposeAttempt> {
        let (semaphore, count) = (self.semaphore(&prepared), permits_for(&prepared));
        match semaphore.try_acquire_many(count) {
            Ok(permits) => permits.forget(),
            Err(_) => match timeout_at(deadline, semaphore.acquire_many(count)).await {
                Ok(Ok(permits)) => permits.forget(),
                Ok(Err(_)) => return Err(ProposeAttempt::NotProposed),
                Err(_) => return Err(timed_out()),
            },
        }
        let (sender, receiver) = oneshot::channel();
        let queued = QueuedCommand {
            prepared,
            deadline,
            responder: Responder::new(sender),
        };
        if self.lock().enqueue(queued) {
            self.wakeup.notify_one();
        }
        Ok(receiver)
    }

    /// Takes the next batch, which may be empty: one command or, with `batching`, as many writes as fit into an entry.
    pub(super) fn take(&self, now: Instant, batching: bool) -> Vec<QueuedCommand> {
        let (batch, expired) = self.lock().take(now, batching);
        self.release(&batch);
        self.release(&expired);
        respond_all(expired, timed_out);
        batch
    }

    /// Fails all queued commands as not proposed, so that their callers can retry on the leader.
    pub(super) fn reject_all(&self) {
        let drained = self.lock().drain();
        self.release(&drained);
    }

    /// Fails the commands whose deadline has passed. The next check is at `next_deadline` or at the earliest remaining deadline, whichever
    /// is first. A later push may move it earlier.
    pub(super) fn expire(&self, now: Instant, next_deadline: Option<Instant>) {
        let expired = self.lock().expire(now, next_deadline);
        self.release(&expired);
        respond_all(expired, timed_out);
    }

    /// Waits for a push that needs the proposer's attention.
    pub(super) async fn notified(&self) {
        self.wakeup.notified().await;
    }

    pub(super) fn next_check(&self) -> Option<Instant> {
        self.lock().next_check
    }

    /// Schedules a deadline check no later than `at`.
    pub(super) fn check_by(&self, at: Instant) {
        let mut state = self.lock();
        state.next_check = Some(state.next_check.map_or(at, |current| current.min(at)));
    }

    /// Fails all queued and future commands as not proposed.
    pub(super) fn close(&self) {
        self.lock().is_closed = true;
        self.reject_all();
        for semaphore in &self.capacity {
            semaphore.close();
        }
    }

    fn semaphore(&self, prepared: &PreparedCommand) -> &Semaphore {
        by_class(prepared, self.capacity.each_ref())
    }

    fn release(&self, commands: &[QueuedCommand]) {
        for QueuedCommand { prepared, .. } in commands {
            self.semaphore(prepared).add_permits(permits_for(prepared) as usize);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns whether the proposer must be woken.
    fn enqueue(&mut self, queued: QueuedCommand) -> bool {
        if self.is_closed {
            return false;
        }
        let sooner = self.next_check.is_none_or(|at| queued.deadline < at);
        if sooner {
            self.next_check = Some(queued.deadline);
        }
        by_class(&queued.prepared, self.queues.each_mut()).push_back(queued);
        std::mem::take(&mut self.is_idle) || sooner
    }

    /// Takes a batch from the next non-empty class. Also returns the expired and abandoned commands that it skipped.
    fn take(&mut self, now: Instant, batching: bool) -> (Vec<QueuedCommand>, Vec<QueuedCommand>) {
        let (mut batch, mut expired) = (Vec::new(), Vec::new());
        let max_records = if batching { MAX_ENTRY_RECORDS } else { 0 };
        for _ in 0..CLASSES {
            let queue = self.next_class;
            self.next_class = (queue + 1) % CLASSES;
            if let Some(queue) = self.queues.get_mut(queue) {
                take_from(queue, now, max_records, &mut batch, &mut expired);
            }
            if !batch.is_empty() {
                break;
            }
        }
        self.is_idle = batch.is_empty();
        (batch, expired)
    }

    fn drain(&mut self) -> Vec<QueuedCommand> {
        self.queues.iter_mut().flat_map(|queue| queue.drain(..)).collect()
    }

    fn expire(&mut self, now: Instant, next_deadline: Option<Instant>) -> Vec<QueuedCommand> {
        let mut expired = Vec::new();
        for queue in &mut self.queues {
            if queue.iter().any(|queued| queued.deadline <= now) {
                let (overdue, commands): (VecDeque<_>, VecDeque<_>) = queue.drain(..).partition(|queued| queued.deadline <= now);
                expired.extend(overdue);
                *queue = commands;
            }
        }
        let queued = self.queues.iter().flatten().map(|queued| queued.deadline);
        self.next_check = queued.chain(next_deadline).min();
        expired
    }
}

fn take_from(
    queue: &mut VecDeque<QueuedCommand>,
    now: Instant,
    max_records: usize,
    batch: &mut Vec<QueuedCommand>,
    expired: &mut Vec<QueuedCommand>,
) {
    let (mut records, mut bytes) = (0, 0);
    while let Some(next) = queue.pop_front() {
        let length = next.prepared.bytes().len();
        if next.deadline <= now || next.responder.is_abandoned() {
            expired.push(next);
            continue;
        }
        let shared = next.prepared.shared_records();
        let fits = shared.is_some_and(|more| records + more <= max_records && bytes + length <= MAX_ENTRY_BYTES);
        if !batch.is_empty() && !fits {
            queue.push_front(next);
            break;
        }
        batch.push(next);
        let Some(more) = shared else { break };
        records += more;
        bytes += length;
    }
}

/// Selects the element for the command's class.
fn by_class<T>(prepared: &PreparedCommand, [small, large, others]: [T; CLASSES]) -> T {
    match prepared.is_write() {
        true if prepared.bytes().len() <= LARGE_BYTES => small,
        true => large,
        false => others,
    }
}

/// A command larger than its class's capacity takes all of it.
fn permits_for(prepared: &PreparedCommand) -> u32 {
    let needed = 1 + prepared.bytes().len() / PERMIT_BYTES;
    u32::try_from(needed.min(by_class(prepared, CLASS_PERMITS))).unwrap_or(u32::MAX)
}

pub(super) fn timed_out() -> ProposeAttempt {
    let outcome = Outcome::NotApplied;
    ProposeAttempt::Done(Err(ProposeError::Deadline { outcome }))
}

pub(super) fn respond_all(queued: Vec<QueuedCommand>, attempt: impl Fn() -> ProposeAttempt) {
    for queued in queued {
        queued.responder.send(attempt());
    }
}
