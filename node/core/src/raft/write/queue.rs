//! The leader's bounded queue of commands that wait to be proposed. It hands them to the proposer in batches of one log entry each.
//!
//! Each priority has a backlog of its own. Within it, writes are served in weighted fair order by their cost. A tenant's large
//! writes are a flow of their own, which its small ones do not wait behind. Other commands alternate with the entries of writes, so those
//! that sweep, suspend or delete a tenant never wait for a backlog.
//!
//! A push waits until there is capacity or its deadline passes. Small writes, large writes and other commands have separate capacity.

use std::{collections::VecDeque, time::Duration};

use kvfleet_api::error::Outcome;
use tokio::{
    sync::{Notify, Semaphore, TryAcquireError, oneshot},
    time::{Instant, timeout_at},
};

use super::prepared::PreparedCommand;
use crate::{
    limits::fair_queue::FairQueue,
    locked::Locked,
    raft::{engine::encoding::ProposeAttempt, error::ProposeError},
    state::TenantId,
};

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
/// A tenant may queue this many small writes even if others have filled the capacity.
const GUARANTEED_WRITES: usize = 8;
/// The log counts as shared for this long after a second tenant's write, which protects tenants that rarely write.
const SHARED_PERIOD: Duration = Duration::from_secs(10);

/// Each priority has its own backlog and its own entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// Light writers beside heavy ones, and the shard's own commands while tenants compete.
    Light,
    Bulk,
}

impl Priority {
    fn select<T>(self, [light, bulk]: [T; 2]) -> T {
        match self {
            Priority::Light => light,
            Priority::Bulk => bulk,
        }
    }
}

/// A tenant, and whether the writes are its large ones.
type Flow = (Option<TenantId>, bool);

/// The commands that one entry may contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryLimit {
    /// Writes up to this estimated cost, or one write of any cost.
    Cost(Duration),
    /// As many writes as the limits on records and bytes allow.
    Full,
}

pub(super) struct QueuedCommand {
    pub(super) prepared: PreparedCommand,
    pub(super) deadline: Instant,
    pub(super) responder: Responder,
    /// The capacity that the command holds.
    permits: u32,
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
            // The caller may have stopped waiting.
            let _ = sender.send(if self.proposed {
                ProposeAttempt::Done(Err(ProposeError::NoLeader { outcome: Outcome::Unknown }))
            } else {
                ProposeAttempt::NotProposed
            });
        }
    }
}

pub(crate) struct ProposalQueue {
    state: Locked<State>,
    capacity: [Semaphore; CLASSES],
    /// Wakes the proposer.
    wakeup: Notify,
}

#[derive(Default)]
struct State {
    backlogs: [Backlog; 2],
    /// The time of the proposer's next deadline check. `None` if there is no deadline.
    next_check: Option<Instant>,
    is_closed: bool,
    /// The payer of the last write. A load has none.
    last_writer: Option<Option<TenantId>>,
    shared_at: Option<Instant>,
}

/// The commands of one priority.
#[derive(Default)]
struct Backlog {
    writes: FairQueue<Flow, QueuedCommand>,
    others: VecDeque<QueuedCommand>,
    /// Whether the last batch consisted of writes.
    took_writes: bool,
    /// The number of writes and other commands.
    len: usize,
    /// The proposer is waiting for this many commands.
    wake_at: Option<usize>,
}

impl ProposalQueue {
    pub(crate) fn new() -> Self {
        ProposalQueue {
            state: Locked::default(),
            capacity: CLASS_PERMITS.map(Semaphore::new),
            wakeup: Notify::new(),
        }
    }

    /// Enqueues a command with its tenant's weight, and returns the receiver of its result.
    ///
    /// # Errors
    /// Returns the result directly if the queue is closed or stays full until the deadline.
    pub(super) async fn push(
        &self,
        prepared: PreparedCommand,
        priority: Priority,
        weight: u32,
        deadline: Instant,
    ) -> Result<oneshot::Receiver<ProposeAttempt>, ProposeAttempt> {
        let semaphore = self.semaphore(&prepared);
        let mut count = permits_for(&prepared);
        match semaphore.try_acquire_many(count) {
            Ok(permits) => permits.forget(),
            Err(TryAcquireError::NoPermits) if self.state.lock().is_guaranteed(&prepared) => count = 0,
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
            permits: count,
        };
        if self.state.lock().enqueue(queued, priority, weight) {
            self.wakeup.notify_one();
        }
        Ok(receiver)
    }

    /// Whether at least `count` commands are queued. If not, the push that reaches `count` wakes the proposer.
    pub(super) fn has_at_least(&self, priority: Priority, count: usize) -> bool {
        let mut state = self.state.lock();
        let backlog = priority.select(state.backlogs.each_mut());
        backlog.wake_at = (backlog.len < count).then_some(count);
        backlog.wake_at.is_none()
    }

    pub(super) fn len(&self, priority: Priority) -> usize {
        priority.select(self.state.lock().backlogs.each_ref()).len
    }

    /// Takes the commands of the next entry. Returns none if the queue is empty.
    pub(super) fn take(&self, priority: Priority, now: Instant, limit: EntryLimit) -> Vec<QueuedCommand> {
        let (batch, expired) = priority.select(self.state.lock().backlogs.each_mut()).take(now, limit);
        self.release(&batch);
        self.release(&expired);
        respond_all(expired, timed_out);
        batch
    }

    /// Fails all queued commands as not proposed, so that their callers can retry on the leader.
    pub(super) fn reject_all(&self) {
        let drained = self.state.lock().remove_if(|_| true);
        self.release(&drained);
    }

    /// Fails the commands whose deadline has passed. The next check is at `next_deadline` or at the earliest remaining deadline, whichever
    /// is first. A later push may move it earlier.
    pub(super) fn expire(&self, now: Instant, next_deadline: Option<Instant>) {
        let expired = self.state.lock().expire(now, next_deadline);
        self.release(&expired);
        respond_all(expired, timed_out);
    }

    /// Waits for a push that needs the proposer's attention.
    pub(super) async fn notified(&self) {
        self.wakeup.notified().await;
    }

    /// Whether several tenants have written recently.
    pub(super) fn is_shared(&self) -> bool {
        self.state.lock().shared_at.is_some_and(|at| at.elapsed() < SHARED_PERIOD)
    }

    pub(super) fn next_check(&self) -> Option<Instant> {
        self.state.lock().next_check
    }

    /// Schedules a deadline check no later than `at`.
    pub(super) fn check_by(&self, at: Instant) {
        let mut state = self.state.lock();
        state.next_check = Some(state.next_check.map_or(at, |current| current.min(at)));
    }

    /// Fails all queued and future commands as not proposed.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.reject_all();
        for semaphore in &self.capacity {
            semaphore.close();
        }
    }

    fn semaphore(&self, prepared: &PreparedCommand) -> &Semaphore {
        by_class(prepared, self.capacity.each_ref())
    }

    fn release(&self, commands: &[QueuedCommand]) {
        for QueuedCommand { prepared, permits, .. } in commands {
            self.semaphore(prepared).add_permits(*permits as usize);
        }
    }
}

impl State {
    /// Whether a write may be queued without capacity. The connection limit bounds the total of these.
    fn is_guaranteed(&self, prepared: &PreparedCommand) -> bool {
        let guaranteed = by_class(prepared, [GUARANTEED_WRITES, 0, 0]);
        let queued = self.backlogs.iter().flat_map(|backlog| backlog.writes.flow(flow(prepared)));
        queued.take(guaranteed).count() < guaranteed
    }

    /// Returns whether the proposer must be woken.
    fn enqueue(&mut self, queued: QueuedCommand, priority: Priority, weight: u32) -> bool {
        if self.is_closed {
            return false;
        }
        let sooner = self.next_check.is_none_or(|at| queued.deadline < at);
        if sooner {
            self.next_check = Some(queued.deadline);
        }
        let backlog = priority.select(self.backlogs.each_mut());
        if queued.prepared.is_write() {
            let writer = queued.prepared.payer();
            if self.last_writer.replace(writer).is_some_and(|last| last != writer) {
                self.shared_at = Some(Instant::now());
            }
            backlog.writes.push(flow(&queued.prepared), queued.prepared.cost(), weight, queued);
        } else {
            backlog.others.push_back(queued);
        }
        backlog.len += 1;
        backlog.wake_at.take_if(|count| *count <= backlog.len).is_some() || sooner
    }

    fn remove_if(&mut self, matches: impl Fn(&QueuedCommand) -> bool) -> Vec<QueuedCommand> {
        let mut removed = Vec::new();
        for Backlog { writes, others, len, .. } in &mut self.backlogs {
            removed.extend(writes.remove_if(&matches));
            let (matching, kept): (VecDeque<_>, _) = others.drain(..).partition(&matches);
            removed.extend(matching);
            *others = kept;
            *len = writes.iter().count() + others.len();
        }
        removed
    }

    fn expire(&mut self, now: Instant, next_deadline: Option<Instant>) -> Vec<QueuedCommand> {
        let expired = self.remove_if(|queued| queued.deadline <= now);
        let queued = self
            .backlogs
            .iter()
            .flat_map(|backlog| backlog.writes.iter().chain(&backlog.others));
        self.next_check = queued.map(|queued| queued.deadline).chain(next_deadline).min();
        expired
    }
}

impl Backlog {
    /// Takes the next batch. Also returns the expired and abandoned commands that it skipped.
    fn take(&mut self, now: Instant, limit: EntryLimit) -> (Vec<QueuedCommand>, Vec<QueuedCommand>) {
        let mut batch = Vec::new();
        let mut expired = Vec::new();
        while batch.is_empty() && !(self.writes.is_empty() && self.others.is_empty()) {
            self.took_writes = !self.took_writes;
            if self.took_writes {
                batch = self.take_writes(now, limit, &mut expired);
            } else if let Some(next) = self.others.pop_front() {
                if next.is_stale(now) { &mut expired } else { &mut batch }.push(next);
            }
        }
        self.len -= batch.len() + expired.len();
        (batch, expired)
    }

    fn take_writes(&mut self, now: Instant, limit: EntryLimit, expired: &mut Vec<QueuedCommand>) -> Vec<QueuedCommand> {
        let max_cost = match limit {
            EntryLimit::Cost(cost) => cost,
            EntryLimit::Full => Duration::MAX,
        };
        let mut batch = Vec::new();
        let mut records = 0;
        let mut bytes = 0;
        let mut cost = Duration::ZERO;
        while let Some(next) = self.writes.peek() {
            if next.is_stale(now) {
                expired.extend(self.writes.pop());
                continue;
            }
            let shared = next.prepared.shared_records();
            records += shared.unwrap_or(0);
            bytes += next.prepared.bytes().len();
            cost += next.prepared.cost();
            let fits = shared.is_some() && records <= MAX_ENTRY_RECORDS && bytes <= MAX_ENTRY_BYTES && cost <= max_cost;
            if fits || batch.is_empty() {
                batch.extend(self.writes.pop());
            }
            if !fits {
                break;
            }
        }
        batch
    }
}

impl QueuedCommand {
    /// Whether the command must not be proposed any more.
    fn is_stale(&self, now: Instant) -> bool {
        self.deadline <= now || self.responder.is_abandoned()
    }
}

fn flow(prepared: &PreparedCommand) -> Flow {
    (prepared.payer(), prepared.bytes().len() > LARGE_BYTES)
}

/// Selects the element for the command's class.
fn by_class<T>(prepared: &PreparedCommand, [small, large, others]: [T; CLASSES]) -> T {
    if !prepared.is_write() {
        others
    } else if prepared.bytes().len() <= LARGE_BYTES {
        small
    } else {
        large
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
