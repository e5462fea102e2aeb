//! Runs the steps of one request: passes the gate if its tenant is heavy, and charges the CPU time that each step takes.
//!
//! A step is one poll of the handler or of a streamed response body, or one slice of long work. Long work calls [`checkpoint`] in its loops,
//! or [`before_processing`] if it has none. A thread-local variable carries the account to that code, which knows no tenant.

use std::{
    cell::RefCell,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker, ready},
    time::{Duration, Instant},
};

use futures::task::AtomicWaker;
use kvfleet_node_state::resources::allocator;
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::oneshot,
};

use super::{
    account::Account,
    gate::{Reservation, RunningSlice, SLICE},
};
use crate::{
    metering::{
        cpu::Stopwatch,
        request::{self, OffloadedMeter, RequestMeter},
        tally::{Tally, nanos},
        tenant::TenantMeter,
    },
    state::TenantId,
};

/// Parsing this many bytes may take longer than a slice.
const LONG_WORK_BYTES: usize = 64 << 10;
/// Estimated cost of reading a request and writing its response, which happens outside the handler.
const REQUEST_COST: Duration = Duration::from_micros(15);
/// Estimated cost of accepting and closing a connection.
const CONNECTION_COST: Duration = Duration::from_micros(60);
/// Estimated cost per byte of a request body, which is also logged, replicated and applied.
const RECEIVED_BYTE_NANOS: u64 = 4;
const SENT_BYTE_NANOS: u64 = 1;
/// Most polls are far shorter than this, so measuring them takes no system call.
const POLL_PRECISION: Duration = SLICE;
/// Blocking work is measured exactly, because its wall time includes waits for the disk.
const BLOCKING_PRECISION: Duration = Duration::ZERO;

thread_local! {
    /// Set while this thread runs a step, if tenants compete.
    static CURRENT_SLICE: RefCell<Option<Slice>> = const { RefCell::new(None) };
}

/// The scheduling state of one request.
pub struct Work {
    account: Arc<Account>,
    meter: RequestMeter,
    /// The step that is waiting at the gate.
    queued: Option<QueuedStep>,
    /// Set while a heavy tenant's request waits for something other than the gate.
    waiting: Option<Arc<Wakeup>>,
    reservation: Option<Reservation>,
}

struct QueuedStep {
    released: oneshot::Receiver<()>,
    since: Instant,
}

struct Slice {
    account: Arc<Account>,
    stopwatch: Stopwatch,
    running: Option<RunningSlice>,
    /// Set while another process does the work.
    waiting_since: Option<Instant>,
    /// Whether the step is a poll, which begins on a worker of the runtime.
    is_poll: bool,
}

impl Work {
    pub(super) fn new(account: Arc<Account>, meter: Arc<TenantMeter>) -> Self {
        let is_light = account.is_contended() && !account.is_heavy();
        Work {
            reservation: is_light.then(|| account.gate.reserve()),
            account,
            meter: RequestMeter::new(meter),
            queued: None,
            waiting: None,
        }
    }

    pub fn meter(&mut self) -> &mut RequestMeter {
        &mut self.meter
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
            return self.meter.step(|| run_alone(POLL_PRECISION, || poll(context)));
        }
        if self.queued.is_none() && self.account.is_heavy() {
            self.reservation = None;
            self.queued = self.account.pass_or_enqueue().map(|released| QueuedStep {
                released,
                since: Instant::now(),
            });
        }
        let account = Arc::clone(&self.account);
        let Some(queued) = &mut self.queued else {
            return self.meter.step(|| run_sliced(account, true, || poll(context)));
        };
        // An error means that the runtime is shutting down.
        let _ = ready!(Pin::new(&mut queued.released).poll(context));
        self.meter.add_queued(queued.since.elapsed());
        self.queued = None;
        let wakeup = Wakeup::new(context);
        let waker = Waker::from(Arc::clone(&wakeup));
        let polled = self
            .meter
            .step(|| run_sliced(account, true, || poll(&mut Context::from_waker(&waker))));
        self.waiting = polled.is_pending().then_some(wakeup);
        polled
    }

    /// Runs each poll of `future` as a step.
    pub fn run<F: Future>(&mut self, mut future: Pin<&mut F>) -> impl Future<Output = F::Output> {
        std::future::poll_fn(move |context| self.poll_step(context, |context| future.as_mut().poll(context)))
    }

    /// Ends the handler, and charges what the request costs outside it. A streamed response body may run further steps.
    pub fn finish_handler(&mut self, received_bytes: u64) {
        self.reservation = None;
        self.charge(REQUEST_COST + Duration::from_nanos(received_bytes.saturating_mul(RECEIVED_BYTE_NANOS)));
    }

    /// Charges the cost of a new connection.
    pub fn charge_connection(&mut self) {
        self.charge(CONNECTION_COST);
    }

    /// Charges the cost of writing response bytes to the socket.
    pub fn charge_sent(&mut self, bytes: u64) {
        self.meter.add(Tally {
            sent_bytes: bytes,
            ..Tally::default()
        });
        self.charge(Duration::from_nanos(bytes.saturating_mul(SENT_BYTE_NANOS)));
    }

    fn charge(&mut self, cost: Duration) {
        self.meter.add(Tally {
            cpu_ns: nanos(cost),
            ..Tally::default()
        });
        if self.account.is_contended() {
            self.account.charge_extra(cost);
        }
    }
}

/// Returns the tenant whose step this thread runs, if tenants compete.
pub fn current_tenant() -> Option<TenantId> {
    CURRENT_SLICE.with_borrow(|slice| slice.as_ref().map(|slice| slice.account.tenant))
}

/// Prepares `work` for a blocking thread. It is charged to the request that is being polled, and may wait at its checkpoints.
pub fn charged<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let account = CURRENT_SLICE.with_borrow(|slice| slice.as_ref().map(|slice| Arc::clone(&slice.account)));
    let meter = OffloadedMeter::for_current_request();
    allocator::collecting(move || match (meter, account) {
        (Some(meter), Some(account)) => meter.run(|| run_sliced(account, false, work)),
        (Some(meter), None) => meter.run(|| run_alone(BLOCKING_PRECISION, work)),
        (None, _) => work(),
    })
}

/// Ends the current slice of long work if its time is up, and blocks until a heavy tenant may continue. Does nothing while tenants do not
/// compete. The caller must not hold a lock.
pub fn checkpoint() {
    CURRENT_SLICE.with_borrow_mut(|slice| {
        if let Some(slice) = slice.as_mut().filter(|slice| slice.stopwatch.wall_time() >= SLICE) {
            slice.next(slice.account.is_heavy());
        }
    });
}

/// Waits for another process that works for the tenant, and charges the time. The wait holds no CPU at the gate.
pub fn in_other_process<T>(wait: impl FnOnce() -> T) -> T {
    set_waiting(true);
    let output = wait();
    set_waiting(false);
    output
}

/// Serves a request of that process as ordinary work.
pub fn back_in_process<T>(work: impl FnOnce() -> T) -> T {
    set_waiting(false);
    let output = work();
    set_waiting(true);
    output
}

fn set_waiting(is_waiting: bool) {
    if is_waiting {
        request::enter_script();
    } else {
        request::leave_script();
    }
    CURRENT_SLICE.with_borrow_mut(|slice| {
        let Some(slice) = slice else { return };
        slice.running = None;
        if let Some(since) = std::mem::replace(&mut slice.waiting_since, is_waiting.then(Instant::now)) {
            slice.account.charge_extra(since.elapsed());
        }
    });
}

/// Announces work on `bytes` of input that has no checkpoints. If that may take long, the poll waits at the gate, and then continues outside
/// the runtime's workers, where the operating system can preempt it. The caller must not hold a lock.
pub fn before_processing(bytes: usize) {
    if bytes >= LONG_WORK_BYTES {
        CURRENT_SLICE.with_borrow_mut(|slice| slice.iter_mut().for_each(|slice| slice.next(true)));
    }
}

/// Runs one step while no other tenant is active.
fn run_alone<T>(precision: Duration, work: impl FnOnce() -> T) -> T {
    let stopwatch = Stopwatch::start(precision);
    let output = work();
    request::add_cpu(stopwatch.cpu_time());
    output
}

/// Runs one step, which may consist of several slices, and charges it.
fn run_sliced<T>(account: Arc<Account>, is_poll: bool, work: impl FnOnce() -> T) -> T {
    CURRENT_SLICE.set(Some(Slice {
        account,
        stopwatch: Stopwatch::start(if is_poll { POLL_PRECISION } else { BLOCKING_PRECISION }),
        running: None,
        waiting_since: None,
        is_poll,
    }));
    let output = work();
    if let Some(slice) = CURRENT_SLICE.take() {
        slice.charge();
    }
    output
}

impl Slice {
    fn charge(&self) {
        let time = self.stopwatch.cpu_time();
        self.account.charge_step(time);
        request::add_cpu(time);
    }

    /// Charges this slice and begins the next one, after a wait at the gate if `must_wait` is set.
    fn next(&mut self, must_wait: bool) {
        self.charge();
        let Slice { account, running, .. } = self;
        let mut wait = || {
            // Queue the next slice before this one frees its CPU, so that the dispatcher considers it.
            let released = account.enqueue_slice();
            let since = Instant::now();
            *running = None;
            // An error means that the runtime is shutting down.
            *running = released.blocking_recv().ok();
            request::add_throttled(since.elapsed());
        };
        if !must_wait || !account.is_contended() {
            *running = None;
        } else if !self.is_poll {
            wait();
        } else if can_block_in_place()
            && let Some(_permit) = account.gate.try_offload()
        {
            // Hands the worker's tasks to another thread. Doing so for polls that never wait would grow the pool by dozens of threads.
            tokio::task::block_in_place(wait);
        }
        self.stopwatch.restart();
    }
}

fn can_block_in_place() -> bool {
    Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// A waker that records its use, so that a poll after a wake-up can be told from a spurious one.
#[derive(Default)]
struct Wakeup {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wakeup {
    /// Creates a waker that also wakes the task of `context`.
    fn new(context: &Context<'_>) -> Arc<Self> {
        let wakeup = Wakeup::default();
        wakeup.task.register(context.waker());
        Arc::new(wakeup)
    }

    /// Completes once the waker has been used.
    fn poll(&self, context: &Context<'_>) -> Poll<()> {
        self.task.register(context.waker());
        if self.is_woken.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}
