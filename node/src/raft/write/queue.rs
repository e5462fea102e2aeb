//! Commands that wait to be proposed. In: commands, from many tasks. Out: groups of them that make one entry each, to the proposer; of
//! those whose deadline has passed, the word that they were not applied. Absent: openraft.
//!
//! Bounded: a command that finds its line full waits until there is room, or until its deadline. Small writes, large ones, and what is no
//! write wait in lines of their own, each with its own room, and take turns: no small write waits for more than one entry of large ones at a
//! time, and what sweeps, suspends or deletes a tenant never waits behind that tenant's writes.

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

/// The writes of an entry read and change this many records together …
pub(super) const MAX_ENTRY_RECORDS: usize = 2_048;
/// … and have this many bytes: one that is larger in either is alone.
pub(super) const MAX_ENTRY_BYTES: usize = 1 << 20;
/// A write of more bytes than this is a large one.
const LARGE_BYTES: usize = 64 << 10;
/// A command takes one share of the queue, and one more for each of these bytes.
const PERMIT_BYTES: usize = 1 << 10;
/// The shares of each line: 16 MiB of small writes or as many commands, 32 MiB of large ones, and 4 MiB of what is no write.
const CLASS_PERMITS: [usize; CLASSES] = [16 << 10, 32 << 10, 4 << 10];
/// Small writes, large ones, and what is no write.
const CLASSES: usize = 3;

/// A command that waits.
pub(super) struct QueuedCommand {
    pub(super) prepared: PreparedCommand,
    pub(super) deadline: Instant,
    pub(super) responder: Responder,
}

/// Where a command's answer goes. Its caller always has one: dropped without, it says what is known.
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
            // A caller that has gone away needs none.
            let _ = sender.send(attempt);
        }
    }

    /// From here on it may be applied without an answer.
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

/// The queue of one member.
pub(crate) struct ProposalQueue {
    state: Mutex<State>,
    capacity: [Semaphore; CLASSES],
    /// For the proposer: something that it waits for has come.
    wakeup: Notify,
}

#[derive(Default)]
struct State {
    queues: [VecDeque<QueuedCommand>; CLASSES],
    /// The line that the next group is taken from, if something waits in it.
    next_class: usize,
    /// The proposer has nothing to do until a command comes.
    is_idle: bool,
    /// When the proposer looks at the deadlines next; none while there is none to look at.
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

    /// Lets a command wait, and answers where to wait for what becomes of it.
    ///
    /// # Errors
    /// What becomes of it, when the queue stays full or nothing is proposed here any more.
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

    /// The next group, if one waits: one command, or, if an entry `may_hold_many`, as many writes as fit.
    pub(super) fn take(&self, now: Instant, batching: bool) -> Vec<QueuedCommand> {
        let (batch, expired) = self.lock().take(now, batching);
        self.release(&batch);
        self.release(&expired);
        respond_all(expired, timed_out);
        batch
    }

    /// Everything that waits is not proposed here.
    pub(super) fn reject_all(&self) {
        let drained = self.lock().drain();
        self.release(&drained);
    }

    /// Answers those whose deadline has passed. The next look is `then`, or at the earliest deadline of the rest; a command that comes with
    /// an earlier one makes it earlier.
    pub(super) fn expire(&self, now: Instant, next_deadline: Option<Instant>) {
        let expired = self.lock().expire(now, next_deadline);
        self.release(&expired);
        respond_all(expired, timed_out);
    }

    /// Waits until a command has come that the proposer wants to know of.
    pub(super) async fn notified(&self) {
        self.wakeup.notified().await;
    }

    /// When the deadlines are to be looked at.
    pub(super) fn next_check(&self) -> Option<Instant> {
        self.lock().next_check
    }

    /// Has the deadlines looked at by then.
    pub(super) fn check_by(&self, at: Instant) {
        let mut state = self.lock();
        state.next_check = Some(state.next_check.map_or(at, |current| current.min(at)));
    }

    /// Nothing is proposed here any more.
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
    /// Answers whether the proposer must be told.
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

    /// Takes a group, and what is over on the way to it: late, or without a caller. The lines take turns.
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

/// Of what each line has, that of the line that a command waits in.
fn by_class<T>(prepared: &PreparedCommand, [small, large, others]: [T; CLASSES]) -> T {
    match prepared.is_write() {
        true if prepared.bytes().len() <= LARGE_BYTES => small,
        true => large,
        false => others,
    }
}

/// One that is larger than its line takes all of it.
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
