//! The simulated runtime. Everything runs on one thread, and a process can be paused or given a skewed clock.

use std::{
    cell::Cell,
    io,
    pin::Pin,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
};

use openraft::{
    impls::TokioRuntime,
    rt::{deterministic_rng::DeterministicRng, task_local::TaskLocalFuture},
};
use tokio::task::JoinHandle;

tokio::task_local! {
    static PROCESS: Arc<SimProcess>;
}

/// One incarnation of a simulated member.
pub(crate) struct SimProcess {
    paused: AtomicBool,
    wakers: Mutex<Vec<Waker>>,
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
            wakers: Mutex::default(),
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
        for waker in self.wakers.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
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
            self.process
                .wakers
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(context.waker().clone());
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
    match PROCESS.try_with(Arc::clone) {
        Ok(process) => tokio::spawn(run_in(process, future)),
        Err(_) => tokio::spawn(future),
    }
}

pub(crate) async fn run_on_raft<F: Future>(future: F) -> io::Result<F::Output> {
    Ok(future.await)
}

pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    Ok(work())
}

pub(crate) fn thread(_name: &str, future: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    drop(spawn(future));
    Ok(())
}

pub(crate) fn wall_ms() -> u64 {
    let read = |process: &Arc<SimProcess>| {
        let now = process.now_ms.load(Ordering::Relaxed);
        now.saturating_add_signed(process.offset_ms.load(Ordering::Relaxed))
    };
    PROCESS.with(read)
}
