//! The simulated runtime. Everything runs on one thread, and a process can be paused or given a skewed clock.
//!
//! The other unit tests share this binary. On their threads, each function delegates to the production runtime.

use std::{
    cell::Cell,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
};

use futures::future::BoxFuture;
use openraft::{
    impls::TokioRuntime,
    rt::{deterministic_rng::DeterministicRng, task_local::TaskLocalFuture},
};
use tokio::task::JoinHandle;

use super::machine;
use crate::locked::Locked;

thread_local! {
    static IS_ACTIVE: Cell<bool> = const { Cell::new(false) };
}

/// Selects the simulated runtime for the rest of the current thread's life.
pub(crate) fn activate() {
    IS_ACTIVE.set(true);
}

pub(crate) fn is_active() -> bool {
    IS_ACTIVE.get()
}

tokio::task_local! {
    static PROCESS: Arc<SimProcess>;
}

/// One incarnation of a simulated member.
pub(crate) struct SimProcess {
    paused: AtomicBool,
    wakers: Locked<Vec<Waker>>,
    /// Offset of the process's clock from the true time.
    offset_ms: AtomicI64,
    /// The true time, shared by all processes.
    now_ms: Arc<AtomicU64>,
    next_seed: AtomicU64,
}

impl SimProcess {
    pub(crate) fn new(now_ms: Arc<AtomicU64>, offset_ms: i64, seed: u64) -> Arc<Self> {
        Arc::new(SimProcess {
            paused: AtomicBool::new(false),
            wakers: Locked::default(),
            offset_ms: AtomicI64::new(offset_ms),
            now_ms,
            next_seed: AtomicU64::new(seed),
        })
    }

    /// Stops all tasks of the process until `resume`, like SIGSTOP. Timers and sockets keep running.
    pub(crate) fn pause(&self) {
        self.paused.store(true, Ordering::Relaxed);
    }

    pub(crate) fn resume(&self) {
        self.paused.store(false, Ordering::Relaxed);
        for waker in self.wakers.lock().drain(..) {
            waker.wake();
        }
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Relaxed)
    }

    pub(crate) fn set_clock_offset(&self, offset_ms: i64) {
        self.offset_ms.store(offset_ms, Ordering::Relaxed);
    }

    fn seed(&self) -> u64 {
        self.next_seed.fetch_add(0x9E37_79B9_7F4A_7C15, Ordering::Relaxed)
    }
}

/// Runs a future as part of a process.
pub(crate) fn run_in<F: Future>(process: Arc<SimProcess>, future: F) -> impl Future<Output = F::Output> {
    let seed = process.seed();
    let pausable = Pausable {
        process: Arc::clone(&process),
        future: Box::pin(future),
    };
    PROCESS.scope(process, seeded(seed, pausable))
}

fn seeded<F: Future>(seed: u64, future: F) -> TaskLocalFuture<Cell<u64>, F> {
    DeterministicRng::<TokioRuntime>::scope(seed, future)
}

struct Pausable<F> {
    process: Arc<SimProcess>,
    future: Pin<Box<F>>,
}

impl<F: Future> Future for Pausable<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        if self.process.is_paused() {
            self.process.wakers.lock().push(context.waker().clone());
            return Poll::Pending;
        }
        self.future.as_mut().poll(context)
    }
}

pub(crate) fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // Boxed, so that Tokio's task code is compiled once for each output type, and not twice for each future.
    let future: BoxFuture<'static, F::Output> = Box::pin(future);
    match PROCESS.try_with(Arc::clone) {
        Ok(process) => tokio::spawn(run_in(process, future)),
        Err(_) => machine::spawn(future),
    }
}

pub(crate) async fn run_on_raft<F>(future: F) -> io::Result<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    if is_active() {
        Ok(future.await)
    } else {
        machine::run_on_raft(future).await
    }
}

pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    if is_active() { Ok(work()) } else { machine::blocking(work).await }
}

pub(crate) fn thread(name: &str, future: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    if !is_active() {
        return machine::thread(name, future);
    }
    drop(spawn(future));
    Ok(())
}

pub(crate) fn wall_ms() -> u64 {
    if !is_active() {
        return machine::wall_ms();
    }
    let read = |process: &Arc<SimProcess>| {
        let now = process.now_ms.load(Ordering::Relaxed);
        now.saturating_add_signed(process.offset_ms.load(Ordering::Relaxed))
    };
    PROCESS.with(read)
}
