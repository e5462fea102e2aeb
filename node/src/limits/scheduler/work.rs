//! Runs the steps of one request: waits at the gate if its tenant is heavy, and charges the CPU time that each step takes.
//!
//! A step is one poll of the handler or of a streamed response body, or one slice of long work. Long work runs outside the runtime's
//! workers, and calls [`checkpoint`] in its loops. Thread-local variables carry the account to that code, which knows no tenant.

use std::{
    cell::RefCell,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::{Duration, Instant},
};

use rustix::time::{ClockId, clock_gettime};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::oneshot,
};

use super::{
    account::{Account, Profile},
    gate::{Reservation, RunningSlice, SLICE},
    wakeup::Wakeup,
};

/// The polls of a tenant leave the runtime's workers once one has taken this long.
const LONG_POLL: Duration = Duration::from_micros(750);
/// A body of this size may take that long to parse.
const LARGE_BODY_BYTES: u64 = 64 << 10;
/// Estimated cost of reading a request and writing its response, which happens outside the handler.
const REQUEST_COST: Duration = Duration::from_micros(15);
/// Estimated cost per byte of a request body, which is also logged, replicated and applied.
const RECEIVED_BYTE_NANOS: u64 = 4;
const SENT_BYTE_NANOS: u64 = 1;

thread_local! {
    /// The account of the request that this thread is polling, while tenants compete.
    static POLLED: RefCell<Option<Arc<Account>>> = const { RefCell::new(None) };
    /// Set while this thread may block at a checkpoint.
    static CURRENT_SLICE: RefCell<Option<Slice>> = const { RefCell::new(None) };
}

/// The scheduling state of one request.
pub struct Work {
    account: Arc<Account>,
    /// The step that is waiting at the gate.
    queued: Option<oneshot::Receiver<()>>,
    /// Set while a heavy tenant's request waits for something other than the gate.
    waiting: Option<Arc<Wakeup>>,
    reservation: Option<Reservation>,
    has_large_body: bool,
}

struct Slice {
    account: Arc<Account>,
    started: Instant,
    cpu_start: Duration,
    running: Option<RunningSlice>,
}

impl Work {
    pub(super) fn new(account: Arc<Account>) -> Self {
        let is_light = account.is_contended() && !account.profile().is_heavy;
        Work {
            reservation: is_light.then(|| account.gate.reserve()),
            account,
            queued: None,
            waiting: None,
            has_large_body: false,
        }
    }

    /// Declares the size of the request's body.
    pub fn expect_body(&mut self, bytes: u64) {
        self.has_large_body = bytes >= LARGE_BODY_BYTES;
    }

    /// Runs one poll of the request as a step. Returns `Pending` without calling `poll` while the step waits at the gate.
    pub fn poll_step<T>(&mut self, context: &mut Context<'_>, poll: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        // hyper polls a pending body again without a wake-up. Queueing that poll would wake the task, and so on forever.
        if let Some(wakeup) = &self.waiting {
            ready!(wakeup.poll(context));
            self.waiting = None;
        }
        self.account.mark_active();
        if self.queued.is_none() && !self.account.is_contended() {
            return poll(context);
        }
        let profile = self.account.profile();
        if profile.is_heavy && self.queued.is_none() {
            self.reservation = None;
            self.queued = Some(self.account.enqueue());
        }
        let Some(released) = &mut self.queued else {
            return self.run_step(profile, context, poll);
        };
        // An error means that the runtime is shutting down.
        let _ = ready!(Pin::new(released).poll(context));
        self.queued = None;
        let wakeup = Wakeup::new(context);
        let polled = self.run_step(profile, &mut Context::from_waker(&Waker::from(Arc::clone(&wakeup))), poll);
        self.waiting = polled.is_pending().then_some(wakeup);
        polled
    }

    /// Calls `poll`, outside the runtime's workers if it may take long, and charges its CPU time.
    fn run_step<T>(&self, profile: Profile, context: &mut Context<'_>, poll: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        let account = &self.account;
        let is_long = self.has_large_body || profile.longest_poll >= LONG_POLL;
        let permit = (is_long && can_block_in_place()).then(|| account.gate.try_offload()).flatten();
        POLLED.set(Some(Arc::clone(account)));
        let (polled, cost) = match permit {
            Some(_permit) => {
                let running = profile.is_heavy.then(|| account.gate.start_slice());
                tokio::task::block_in_place(|| run_sliced(Arc::clone(account), running, || poll(context)))
            }
            None => {
                let start = cpu_time();
                let polled = poll(context);
                let cost = cpu_time().saturating_sub(start);
                account.charge_step(cost);
                (polled, cost)
            }
        };
        POLLED.set(None);
        account.record_poll(cost);
        polled
    }

    /// Ends the handler, and charges what the request costs outside it. A streamed response body may run further steps.
    pub fn finish_handler(&mut self, received_bytes: u64) {
        self.reservation = None;
        self.has_large_body = false;
        self.charge(REQUEST_COST + Duration::from_nanos(received_bytes.saturating_mul(RECEIVED_BYTE_NANOS)));
    }

    /// Charges the cost of writing response bytes to the socket.
    pub fn charge_sent(&self, bytes: u64) {
        self.charge(Duration::from_nanos(bytes.saturating_mul(SENT_BYTE_NANOS)));
    }

    fn charge(&self, cost: Duration) {
        if self.account.is_contended() {
            self.account.charge_extra(cost);
        }
    }
}

/// Prepares `work` for a blocking thread. It is charged to the request that is being polled, and may wait at its checkpoints.
pub fn charged<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let account = POLLED.with_borrow(Clone::clone);
    move || match account {
        Some(account) => run_sliced(account, None, work).0,
        None => work(),
    }
}

/// Ends the current slice of long work if its time is up, and blocks until a heavy tenant may continue. Does nothing on a runtime's worker,
/// or while tenants do not compete. The caller must not hold a lock.
pub fn checkpoint() {
    CURRENT_SLICE.with_borrow_mut(|slice| {
        if let Some(slice) = slice.as_mut().filter(|slice| slice.started.elapsed() >= SLICE) {
            slice.next();
        }
    });
}

/// Runs `work` on a thread that may block. Also returns its CPU time.
fn run_sliced<T>(account: Arc<Account>, running: Option<RunningSlice>, work: impl FnOnce() -> T) -> (T, Duration) {
    let cpu_start = cpu_time();
    CURRENT_SLICE.set(Some(Slice {
        account,
        started: Instant::now(),
        cpu_start,
        running,
    }));
    let output = work();
    let end = CURRENT_SLICE.take().map_or(cpu_start, |mut slice| slice.charge());
    (output, end.saturating_sub(cpu_start))
}

impl Slice {
    /// Charges the slice, and returns the thread's CPU time at its end.
    fn charge(&mut self) -> Duration {
        let start = std::mem::replace(&mut self.cpu_start, cpu_time());
        self.account.charge_step(self.cpu_start.saturating_sub(start));
        self.cpu_start
    }

    fn next(&mut self) {
        self.charge();
        // Queue the next slice before this one frees its CPU, so that the dispatcher considers it.
        let queued = (self.account.is_contended() && self.account.profile().is_heavy).then(|| self.account.enqueue_slice());
        self.running = None;
        // An error means that the runtime is shutting down.
        self.running = queued.and_then(|released| released.blocking_recv().ok());
        self.started = Instant::now();
    }
}

/// Returns this thread's CPU time. The wall clock would also charge a tenant for the time in which the thread was preempted.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn can_block_in_place() -> bool {
    Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}
