//! The queue at which the steps of heavy tenants wait, and the task that releases them in weighted fair order.
//!
//! The dispatcher releases one slice of work per CPU, and then yields until the runtime has run it and polled its sockets. So the runtime's
//! own queue, which is first in, first out, stays short, and the backlog forms here. A released step holds nothing: a client that stops
//! reading cannot block the gate. Each request has at most one step in the queue for itself and one for its blocking read.
//!
//! Without a backlog, steps pass without queueing until they have used up that slice.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    sync::{Notify, oneshot},
    time::{Instant, timeout_at},
};

use crate::{limits::fair_queue::FairQueue, locked::Locked, state::TenantId};

/// The CPU time for which a heavy tenant runs before others get their turn.
pub(super) const SLICE: Duration = Duration::from_micros(250);
/// A light request reserves a CPU for at most this long. A longer one is waiting for its client or for a disk.
pub(super) const MAX_RESERVATION: Duration = Duration::from_millis(5);
/// The dispatcher releases a step at least this often, because a slice on another thread may be blocked.
const MAX_STALL: Duration = Duration::from_millis(5);
/// Reservations may stop heavy tenants for half of the time, with this much at once.
const MAX_PAUSE_CREDIT: Duration = Duration::from_millis(20);
/// Limit on the polls that block a thread at the gate. Further ones run to their end.
const MAX_OFFLOADED_POLLS: u32 = 16;

pub(super) struct Gate {
    cpus: u32,
    state: Locked<State>,
    /// Wakes the dispatcher when a CPU becomes free.
    freed: Notify,
    offloaded: AtomicU32,
}

struct State {
    queue: FairQueue<TenantId, QueuedStep>,
    queued_steps: u64,
    has_dispatcher: bool,
    /// Slices of heavy tenants that are running on other threads.
    running: u32,
    /// The end of each light request's reservation, in order of creation.
    reservations: BTreeMap<u64, Instant>,
    last_reservation: u64,
    pause_credit: Duration,
    last_dispatch: LastDispatch,
    /// The time since which no CPU has been free.
    stalled_since: Option<Instant>,
    /// The estimated cost of the steps that have started since the runtime last polled its sockets.
    spent: Duration,
    /// The estimated end of the last of those steps.
    busy_until: Instant,
}

struct LastDispatch {
    at: Instant,
    /// Whether a reservation has stopped the queue since then.
    is_paused: bool,
}

struct QueuedStep {
    cost: Duration,
    release: Release,
}

enum Release {
    Poll(oneshot::Sender<()>),
    /// The slice takes its CPU when it is released, because the dispatcher may run again before the slice's thread does.
    Slice(oneshot::Sender<RunningSlice>),
}

enum Dispatch {
    Released,
    /// No CPU is free. Try again when one is, or at this time.
    Wait(Instant),
    Empty,
}

/// Keeps a CPU free of heavy work during a light request. The request passes through several threads, and would wait at each.
pub(super) struct Reservation(Arc<Gate>, u64);

/// Counts a CPU as busy with a slice on another thread.
pub(super) struct RunningSlice(Arc<Gate>);

/// Permission for a poll to block its thread at the gate.
pub(super) struct OffloadPermit<'g>(&'g Gate);

/// Releases all steps if the runtime drops the dispatcher, so that no thread waits forever.
struct Dispatcher {
    gate: Arc<Gate>,
    has_finished: bool,
}

impl Gate {
    pub(super) fn new(cpus: u32) -> Self {
        Gate {
            cpus,
            state: Locked::new(State {
                queue: FairQueue::default(),
                queued_steps: 0,
                has_dispatcher: false,
                running: 0,
                reservations: BTreeMap::new(),
                last_reservation: 0,
                pause_credit: MAX_PAUSE_CREDIT,
                last_dispatch: LastDispatch {
                    at: Instant::now(),
                    is_paused: false,
                },
                stalled_since: None,
                spent: Duration::ZERO,
                busy_until: Instant::now(),
            }),
            freed: Notify::new(),
            offloaded: AtomicU32::new(0),
        }
    }

    pub(super) fn queued_steps(&self) -> u64 {
        self.state.lock().queued_steps
    }

    /// Lets a step with an estimated cost run at once, if none is queued and the slices of the free CPUs have room for it.
    pub(super) fn try_pass(&self, cost: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.queue.is_empty() {
            return false;
        }
        let now = Instant::now();
        // A worker without steps polls the sockets.
        if now >= state.busy_until + SLICE {
            state.spent = Duration::ZERO;
        }
        let may_pass = state.spent + cost < SLICE * self.free_cpus(&state, state.reserved_until(now));
        if may_pass {
            state.spend(cost, now);
        }
        may_pass
    }

    fn free_cpus(&self, state: &State, reserved_until: Option<Instant>) -> u32 {
        self.cpus.saturating_sub(state.running + u32::from(reserved_until.is_some()))
    }

    /// Queues a step with an estimated cost. Must be called within the runtime that runs the steps.
    pub(super) fn enqueue(self: &Arc<Self>, tenant: TenantId, cost: Duration, weight: u32) -> oneshot::Receiver<()> {
        let (sender, released) = oneshot::channel();
        let release = Release::Poll(sender);
        self.add(|queue| queue.push(tenant, cost, weight, QueuedStep { cost, release }));
        released
    }

    /// Queues the next slice of long work, ahead of the tenant's other steps. Work that has begun holds a thread and its memory, so it
    /// is finished before more begins.
    pub(super) fn enqueue_slice(self: &Arc<Self>, tenant: TenantId, weight: u32) -> oneshot::Receiver<RunningSlice> {
        let (sender, released) = oneshot::channel();
        let release = Release::Slice(sender);
        self.add(|queue| queue.push_front(tenant, SLICE, weight, QueuedStep { cost: SLICE, release }));
        released
    }

    /// Adds a step with `push`, and starts the dispatcher unless it is running.
    fn add(self: &Arc<Self>, push: impl FnOnce(&mut FairQueue<TenantId, QueuedStep>)) {
        let had_dispatcher = {
            let mut state = self.state.lock();
            push(&mut state.queue);
            state.queued_steps += 1;
            std::mem::replace(&mut state.has_dispatcher, true)
        };
        if !had_dispatcher {
            let dispatcher = Dispatcher {
                gate: Arc::clone(self),
                has_finished: false,
            };
            tokio::spawn(dispatcher.run());
        }
    }

    pub(super) fn reserve(self: &Arc<Self>) -> Reservation {
        let mut state = self.state.lock();
        state.last_reservation += 1;
        let id = state.last_reservation;
        state.reservations.insert(id, Instant::now() + MAX_RESERVATION);
        Reservation(Arc::clone(self), id)
    }

    pub(super) fn start_slice(self: &Arc<Self>) -> RunningSlice {
        self.state.lock().running += 1;
        RunningSlice(Arc::clone(self))
    }

    pub(super) fn try_offload(&self) -> Option<OffloadPermit<'_>> {
        let take = |count| (count < MAX_OFFLOADED_POLLS).then_some(count + 1);
        self.offloaded.try_update(Relaxed, Relaxed, take).ok().map(|_| OffloadPermit(self))
    }

    /// Releases one slice of work for each free CPU.
    fn dispatch(self: &Arc<Self>) -> Dispatch {
        let mut state = self.state.lock();
        let now = Instant::now();
        state.begin_dispatch(now);
        if state.queue.is_empty() {
            state.has_dispatcher = false;
            return Dispatch::Empty;
        }
        let reserved_until = state.reserved_until(now);
        let free = self.free_cpus(&state, reserved_until);
        if free == 0 {
            let limit = *state.stalled_since.get_or_insert(now) + MAX_STALL;
            if now < limit {
                state.last_dispatch.is_paused = state.running < self.cpus;
                return Dispatch::Wait(reserved_until.map_or(limit, |until| until.min(limit)));
            }
        }
        state.stalled_since = None;
        let mut released = Vec::new();
        while state.spent < SLICE * free.max(1)
            && let Some(step) = state.queue.pop()
        {
            state.spend(step.cost, now);
            released.push(step.release);
        }
        drop(state);
        for release in released {
            // The client may have disconnected.
            match release {
                // A send fails only if the request was cancelled while it waited.
                Release::Poll(sender) => drop(sender.send(())),
                Release::Slice(sender) => drop(sender.send(self.start_slice())),
            }
        }
        Dispatch::Released
    }
}

impl State {
    /// Accounts for the time since the last dispatch, in which the runtime has polled its sockets.
    fn begin_dispatch(&mut self, now: Instant) {
        self.spent = Duration::ZERO;
        self.busy_until = now;
        let last = std::mem::replace(&mut self.last_dispatch, LastDispatch { at: now, is_paused: false });
        let elapsed = now - last.at;
        self.pause_credit = if last.is_paused {
            self.pause_credit.saturating_sub(elapsed)
        } else {
            (self.pause_credit + elapsed).min(MAX_PAUSE_CREDIT)
        };
    }

    fn spend(&mut self, cost: Duration, now: Instant) {
        self.spent += cost;
        self.busy_until = self.busy_until.max(now) + cost;
    }

    /// Returns the end of the reservations if they may stop heavy work now.
    fn reserved_until(&self, now: Instant) -> Option<Instant> {
        let (_, until) = self.reservations.last_key_value()?;
        // A pause can last this long, so it needs that much credit.
        (*until > now && self.pause_credit >= MAX_RESERVATION).then_some(*until)
    }
}

impl Dispatcher {
    async fn run(mut self) {
        while !self.has_finished {
            tokio::task::yield_now().await;
            match self.gate.dispatch() {
                Dispatch::Released => {}
                Dispatch::Wait(until) => drop(timeout_at(until, self.gate.freed.notified()).await),
                Dispatch::Empty => self.has_finished = true,
            }
        }
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        if !self.has_finished {
            let mut state = self.gate.state.lock();
            state.has_dispatcher = false;
            let queue = std::mem::take(&mut state.queue);
            drop(state);
            drop(queue);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.reservations.remove(&self.1);
        let is_stalled = state.stalled_since.is_some();
        drop(state);
        if is_stalled {
            self.0.freed.notify_one();
        }
    }
}

impl Drop for RunningSlice {
    fn drop(&mut self) {
        self.0.state.lock().running -= 1;
        self.0.freed.notify_one();
    }
}

impl Drop for OffloadPermit<'_> {
    fn drop(&mut self) {
        self.0.offloaded.fetch_sub(1, Relaxed);
    }
}
