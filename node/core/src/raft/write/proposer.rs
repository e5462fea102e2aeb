//! The task that batches queued commands into log entries and proposes them to openraft.
//!
//! With nothing in flight, a command is proposed immediately, except after a large entry (`gather`). Otherwise commands accumulate, so the
//! busier the shard, the more writes share an entry, a flush, an append and a response. If entries wait long for the network or the disk,
//! several are in flight (`pipeline_depth`).
//!
//! Each priority has its own entries. Bulk entries are bounded while several tenants write, and followed by pauses while light tenants wait.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::{impls::ProgressResponder, raft::ClientWriteResult};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{
    gather::Gather,
    in_flight::InFlight,
    prepared::{self, RECORD_COST},
    queue::{EntryLimit, MAX_ENTRY_BYTES, Priority, ProposalQueue, QueuedCommand, respond_all, timed_out},
};
use crate::{
    limits::scheduler::NEGLIGIBLE,
    raft::{
        access::has_access_changed,
        core::{Core, leader::Leadership},
        engine::{
            encoding::ProposeAttempt,
            types::{EntryData, Types},
        },
        error::ProposeError,
        pipeline_depth::MAX_SMALL_IN_FLIGHT,
    },
    state::DecodeError,
};

/// Limit on large entries in flight, and on light entries behind a bulk entry.
const MAX_IN_FLIGHT: usize = 4;
/// Entries that average at least this size are always pipelined, because the fixed cost of an entry is small beside that of their bytes.
const LARGE_ENTRY_BYTES: usize = 256 << 10;
/// Timer duration while there is no deadline to check.
const IDLE_SLEEP: Duration = Duration::from_secs(3600);

pub(super) struct Proposer {
    core: Arc<Core>,
    queue: Arc<ProposalQueue>,
}

impl Proposer {
    pub(super) fn new(core: Arc<Core>, queue: Arc<ProposalQueue>) -> Self {
        Proposer { core, queue }
    }

    /// Runs until the group shuts down.
    pub(super) async fn run(self) {
        let _guard = CloseOnDrop(&self.queue);
        let mut leadership = self.core.leadership.subscribe();
        let mut light = InFlight::new(Arc::clone(&self.core.commit_latency));
        let mut bulk = InFlight::new(Arc::clone(&self.core.commit_latency));
        let mut gather = Gather::default();
        let mut owed = Duration::ZERO;
        let mut paused_until = None::<Instant>;
        let mut timer = std::pin::pin!(sleep_until(Instant::now() + IDLE_SLEEP));
        loop {
            let is_throttled = self.core.scheduler.throttle_level() > 0;
            let limit = self.entry_limit(is_throttled);
            paused_until.take_if(|until| !is_throttled || *until <= Instant::now());
            let delayed_until = paused_until.or_else(|| gather.delay(|count| self.queue.has_at_least(Priority::Bulk, count)));
            // A throttled bulk entry lets the light one in flight finish, but not the next, which could starve it.
            let may_start_bulk = delayed_until.is_none() && (!is_throttled || light.has_capacity(limit));
            // Under the throttle, small entries are not pipelined. Light ones would never drain, and bulk ones would fill their pauses.
            let min_batch = |in_flight: &InFlight, has_capacity: bool| match (has_capacity, is_throttled) {
                (true, _) => Some(1),
                (false, true) => None,
                (false, false) => in_flight.min_pipelined_batch(limit),
            };
            let min_light = |light: &InFlight| min_batch(light, light.has_capacity_behind(&bulk, limit));
            self.fill(Priority::Light, limit, &mut light, min_light).await;
            if may_start_bulk {
                let min_bulk = |bulk: &InFlight| min_batch(bulk, bulk.has_capacity(limit));
                self.fill(Priority::Bulk, limit, &mut bulk, min_bulk).await;
            }
            let next = self.queue.next_check().unwrap_or_else(|| Instant::now() + IDLE_SLEEP);
            // Never postpone the timer: that would cost a registration per entry.
            if next < timer.deadline() || timer.is_elapsed() {
                timer.as_mut().reset(next);
            }
            let bulk_writes = bulk.commands();
            tokio::select! {
                biased;
                _ = light.complete_next(), if !light.is_empty() => {}
                cost = bulk.complete_next(), if !bulk.is_empty() => {
                    if bulk.is_empty() && !is_throttled {
                        gather.completed(bulk_writes, self.queue.len(Priority::Bulk));
                    }
                    // Pauses that are too short for a timer add up.
                    owed += self.core.scheduler.pause_after(cost.unwrap_or_default());
                    if owed >= NEGLIGIBLE {
                        paused_until = Some(Instant::now() + std::mem::take(&mut owed));
                    }
                }
                () = sleep_until(delayed_until.unwrap_or(next)), if delayed_until.is_some() => {}
                // The sender lives in the core.
                _ = leadership.changed() => {
                    let now = *leadership.borrow_and_update();
                    if !now.is_leader {
                        self.queue.reject_all();
                    }
                    self.update_leadership(now, &mut light);
                    self.update_leadership(now, &mut bulk);
                }
                () = timer.as_mut() => {
                    let now = Instant::now();
                    let next_deadline = light.expire(now).into_iter().chain(bulk.expire(now)).min();
                    self.queue.expire(now, next_deadline);
                }
                () = self.queue.notified() => {}
            }
        }
    }

    fn update_leadership(&self, leadership: Leadership, in_flight: &mut InFlight) {
        if let Some(end) = in_flight.update_leadership(leadership, self.core.settings.grace()) {
            self.queue.check_by(end);
        }
    }

    /// Proposes as many entries of one priority as may be in flight. `min_batch` returns the number of commands that the next entry needs, or
    /// `None` if it must wait for an entry to complete.
    async fn fill(&self, priority: Priority, limit: EntryLimit, in_flight: &mut InFlight, min_batch: impl Fn(&InFlight) -> Option<usize>) {
        while min_batch(in_flight).is_some_and(|count| self.queue.has_at_least(priority, count)) {
            let batch = self.queue.take(priority, Instant::now(), limit);
            self.propose(batch, in_flight).await;
        }
    }

    fn entry_limit(&self, is_throttled: bool) -> EntryLimit {
        if is_throttled {
            // All clients of an entry send their next requests at once, and light reads wait behind those.
            EntryLimit::Cost(RECORD_COST * self.core.scheduler.slice().rows / 2)
        } else if self.queue.is_shared() {
            EntryLimit::Cost(RECORD_COST * self.core.scheduler.slice().rows)
        } else {
            EntryLimit::Full
        }
    }

    /// Proposes one entry with the commands of `batch`.
    async fn propose(&self, mut batch: Vec<QueuedCommand>, in_flight: &mut InFlight) {
        loop {
            let leadership = *self.core.leadership.borrow();
            if !leadership.is_leader {
                return respond_all(batch, || ProposeAttempt::NotProposed);
            }
            self.refuse_outdated_admissions(&mut batch, leadership.term);
            let Some(earliest) = batch.iter().map(|queued| queued.deadline).min() else {
                return;
            };
            let data = match self.entry(&batch) {
                Ok(bytes) => EntryData(bytes),
                Err(error) => return respond_all(batch, || ProposeAttempt::Done(Err(ProposeError::Failed(error.to_string())))),
            };
            let bytes = data.0.len();
            let (responder, result) = ProgressResponder::<Types, ClientWriteResult<Types>>::complete_only();
            match timeout_at(earliest, self.core.raft.client_write_ff(data, Some(responder))).await {
                Ok(Ok(())) => {
                    in_flight.add(batch, bytes, leadership.term, result);
                    // If leadership was lost before the batch was added, no further notification would arrive.
                    return self.update_leadership(leadership, in_flight);
                }
                // openraft is shutting down and accepted nothing. `failed` reports the reason, and another member may lead.
                Ok(Err(_)) => return respond_all(batch, || ProposeAttempt::NotProposed),
                // The entry never entered openraft's queue, so it is in no log.
                Err(_) => {
                    let now = Instant::now();
                    let (expired, remaining) = batch.into_iter().partition(|queued| queued.deadline <= now);
                    respond_all(expired, timed_out);
                    batch = remaining;
                }
            }
        }
    }

    /// Removes the writes that were admitted before a change of their tenant's access.
    ///
    /// A revocation is acknowledged only after the leader has applied it. So a write that passes here enters the log before every write
    /// that follows the acknowledgement. A new leader knows all revocations only once it has applied an entry of its own term.
    fn refuse_outdated_admissions(&self, batch: &mut Vec<QueuedCommand>, term: u64) {
        let has_all_revocations = self.core.commits.read_index(term).is_some();
        let view = self.core.views.peek();
        let is_outdated = |queued: &mut QueuedCommand| match (queued.prepared.payer(), queued.prepared.admitted_at) {
            (Some(tenant), Some(revision)) => !has_all_revocations || has_access_changed(&view, tenant, revision),
            _ => false,
        };
        for queued in batch.extract_if(.., is_outdated) {
            queued.responder.send(ProposeAttempt::Done(Err(ProposeError::AccessChanged)));
        }
    }

    fn entry(&self, batch: &[QueuedCommand]) -> Result<Bytes, DecodeError> {
        let stamp_ms = self.core.transport.clock().timestamp();
        match batch {
            [QueuedCommand { prepared, .. }] if prepared.shared_records().is_none() => prepared.encode_single(stamp_ms),
            batch => Ok(prepared::encode_batch(stamp_ms, batch.iter().map(|queued| &queued.prepared))),
        }
    }
}

impl InFlight {
    /// Whether another entry may be proposed, however few commands it has.
    pub(super) fn has_capacity(&self, limit: EntryLimit) -> bool {
        match self.active {
            0 => true,
            _ if self.has_reached(limit) => false,
            active => active < MAX_IN_FLIGHT && self.active_bytes >= active * LARGE_ENTRY_BYTES,
        }
    }

    /// The number of commands for which another small entry is worth its CPU time. `None` if no further one may be in flight.
    pub(super) fn min_pipelined_batch(&self, limit: EntryLimit) -> Option<usize> {
        if self.active >= MAX_SMALL_IN_FLIGHT || self.active_bytes >= MAX_ENTRY_BYTES || self.has_reached(limit) {
            return None;
        }
        self.depth.min_batch(self.commands())
    }

    /// Whether the work in flight has reached its bound. A light tenant would wait for every entry in the pipeline.
    fn has_reached(&self, limit: EntryLimit) -> bool {
        matches!(limit, EntryLimit::Cost(cost) if self.cost() >= cost / 2)
    }

    /// Whether another light entry may be proposed. Light entries that wait for a `bulk` entry are replicated during that wait. Without
    /// one they drain, so that the next bulk entry can start.
    pub(super) fn has_capacity_behind(&self, bulk: &InFlight, limit: EntryLimit) -> bool {
        self.has_capacity(limit) || (bulk.active > 0 && self.active < MAX_IN_FLIGHT)
    }
}

/// Closes the queue when the proposer exits.
struct CloseOnDrop<'q>(&'q ProposalQueue);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}
