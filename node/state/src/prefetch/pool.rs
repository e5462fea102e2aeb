//! The threads that prefetch. Slow reads get many, because a disk needs a deep queue. Fast reads get few, because they only need a CPU.
//!
//! A job is a list of targets, which several threads read at once. One lock guards the queue and the counts of threads, and no thread holds
//! it during a read. A job may be refused, cancelled or dropped at any time, because whoever needs a row reads it again.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Condvar, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::sync::oneshot;

use crate::{locked::Locked, resources::allocator};

const MIN_THREADS: usize = 2;
const MAX_THREADS: usize = 32;
/// One more thread runs for each such part of the mean read time. It exceeds the CPU time of a read, or threads that wait for a CPU would
/// cause more threads.
const TIME_PER_THREAD: Duration = Duration::from_micros(25);
/// Limit on one read's part in the mean, so that a single pause does not start all threads.
const MAX_SAMPLE: Duration = Duration::from_millis(1);
/// The mean covers about this many reads.
const SAMPLES: u32 = 16;
/// A job is refused while the jobs of its order hold this much memory.
const MAX_QUEUED_BYTES: usize = 4 << 20;
/// A stalled disk is detected only once the command reaches the apply thread.
const MAX_WAIT: Duration = Duration::from_secs(1);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The position of a job in the queue, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Order {
    /// The apply thread needs it now.
    Applying,
    /// All tenants will wait for it.
    Log,
    /// Only a request of this tenant waits for it. Tenants take turns for each read, and each runs its smallest job first.
    Request(u32),
}

/// A running prefetch. Dropping it cancels the reads that have not started.
#[must_use]
pub struct Prefetch {
    finished: oneshot::Receiver<()>,
    keep: oneshot::Sender<()>,
}

impl Prefetch {
    /// Waits for the reads, but leaves the caller at least half of the time until its `deadline`.
    pub async fn wait(mut self, deadline: tokio::time::Instant) {
        let timeout = (deadline.saturating_duration_since(tokio::time::Instant::now()) / 2).min(MAX_WAIT);
        // The sender is dropped with the job. After a timeout, the rows are read when they are needed.
        let _ = tokio::time::timeout(timeout, &mut self.finished).await;
    }

    /// Lets the reads continue without the handle.
    pub(super) fn detach(self) {
        // Fails if the job has finished.
        let _ = self.keep.send(());
    }
}

struct Job<T> {
    targets: VecDeque<T>,
    /// Reads in progress.
    running: usize,
    /// `None` once the job is detached.
    keep: Option<oneshot::Receiver<()>>,
    _finished: oneshot::Sender<()>,
}

impl<T> Job<T> {
    /// Whether the [`Prefetch`] was dropped. A detached one sends a message first, and is then never checked again.
    fn is_cancelled(&mut self) -> bool {
        let received = self.keep.as_mut().map(oneshot::Receiver::try_recv);
        self.keep.take_if(|_| received == Some(Ok(())));
        received == Some(Err(oneshot::error::TryRecvError::Closed))
    }
}

/// The order, the size if it counts, and a sequence number.
type JobId = (Order, usize, u64);

struct State<T> {
    jobs: BTreeMap<JobId, Job<T>>,
    last_job: u64,
    next_tenant: u32,
    cpus: usize,
    queued: usize,
    queued_bytes: BTreeMap<Order, usize>,
    mean: Duration,
    /// Threads that read, or have been told to.
    active: usize,
    reading: usize,
    idle: usize,
    /// Idle threads that have been told to read, and have not woken yet.
    wakeups: usize,
}

impl<T> State<T> {
    fn wanted_threads(&self) -> usize {
        (self.cpus.max(MIN_THREADS) + self.mean.div_duration_f32(TIME_PER_THREAD) as usize).min(MAX_THREADS)
    }
}

pub(super) struct Pool<T> {
    state: Locked<State<T>>,
    woken: Condvar,
    bytes: fn(&T) -> usize,
    /// Returns further targets of the same job.
    read: Box<dyn Fn(T) -> Vec<T> + Send + Sync>,
}

impl<T: Send + 'static> Pool<T> {
    pub(super) fn new(bytes: fn(&T) -> usize, read: impl Fn(T) -> Vec<T> + Send + Sync + 'static) -> Arc<Self> {
        let state = State {
            jobs: BTreeMap::new(),
            last_job: 0,
            next_tenant: 0,
            cpus: crate::resources::threads::count(),
            queued: 0,
            queued_bytes: BTreeMap::new(),
            mean: Duration::ZERO,
            active: 0,
            reading: 0,
            idle: 0,
            wakeups: 0,
        };
        Arc::new(Pool {
            state: Locked::new(state),
            woken: Condvar::new(),
            bytes,
            read: Box::new(read),
        })
    }

    /// Returns `None` if there are no targets, or if the queue is full.
    pub(super) fn start(self: &Arc<Self>, order: Order, targets: Vec<T>) -> Option<Prefetch> {
        if targets.is_empty() {
            return None;
        }
        let mut state = self.state.lock();
        if state.queued_bytes.get(&order).is_some_and(|bytes| *bytes >= MAX_QUEUED_BYTES) {
            return None;
        }
        self.count_queued(&mut state, order, &targets);
        state.last_job += 1;
        let id = (
            order,
            if matches!(order, Order::Request(_)) { targets.len() } else { 0 },
            state.last_job,
        );
        let (on_finish, finished) = oneshot::channel();
        let (keep, kept) = oneshot::channel();
        let job = Job {
            targets: targets.into(),
            running: 0,
            keep: Some(kept),
            _finished: on_finish,
        };
        state.jobs.insert(id, job);
        self.add_thread(state);
        Some(Prefetch { finished, keep })
    }

    fn count_queued(&self, state: &mut State<T>, order: Order, targets: &[T]) {
        state.queued += targets.len();
        if !targets.is_empty() {
            *state.queued_bytes.entry(order).or_default() += targets.iter().map(self.bytes).sum::<usize>();
        }
    }

    /// Activates one more thread if there is work for it. Each thread does the same before it reads, so a caller starts at most one.
    ///
    /// The thread counts as active before the lock is released, so concurrent callers cannot exceed the limit. If no thread is added, the
    /// work is not lost: an active thread checks the queue under the lock before it becomes idle.
    fn add_thread(self: &Arc<Self>, mut state: MutexGuard<'_, State<T>>) {
        if state.active >= state.wanted_threads().min(state.reading + state.queued) {
            return;
        }
        state.active += 1;
        if state.idle > 0 {
            state.idle -= 1;
            state.wakeups += 1;
            drop(state);
            return self.woken.notify_one();
        }
        drop(state);
        let pool = Arc::clone(self);
        if std::thread::Builder::new()
            .name("prefetch".to_owned())
            .spawn(move || pool.run())
            .is_err()
        {
            let mut state = self.state.lock();
            state.active -= 1;
            // Another active thread takes over the queue. If there is none, no read is in progress, and dropping the jobs ends their waits.
            if state.active == 0 {
                (state.jobs, state.queued, state.queued_bytes) = Default::default();
            }
        }
    }

    /// The loop of a thread, which starts as active.
    ///
    /// 1. It reads targets until the queue is empty, or until too many threads are active. In the second case, the others empty the queue.
    /// 2. It becomes idle, and waits for a wakeup. Any waiting thread may take one, because `idle + wakeups` counts them all.
    /// 3. After [`IDLE_TIMEOUT`], it exits. It checks `wakeups` under the lock first, so a late wakeup is not lost.
    fn run(self: &Arc<Self>) {
        let mut state = self.state.lock();
        loop {
            while state.active <= state.wanted_threads()
                && let Some((id, target)) = self.take(&mut state)
            {
                self.add_thread(state);
                let started = Instant::now();
                let more = target.map(&self.read).unwrap_or_default();
                let took = started.elapsed().min(MAX_SAMPLE);
                allocator::collect();
                state = self.state.lock();
                // A target that yields more targets was decoded or scanned, so its time is not that of one read.
                if more.is_empty() {
                    state.mean = (state.mean * (SAMPLES - 1) + took) / SAMPLES;
                }
                if let Some(finished) = self.finish(&mut state, id, more) {
                    // The woken waiter might preempt this thread.
                    drop((state, finished));
                    state = self.state.lock();
                }
            }
            state.active -= 1;
            state.idle += 1;
            let waited = self.woken.wait_timeout_while(state, IDLE_TIMEOUT, |state| state.wakeups == 0);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            if state.wakeups == 0 {
                state.idle -= 1;
                return;
            }
            state.wakeups -= 1;
        }
    }

    /// Takes the most urgent target. That of a cancelled job is `None`, so that job also ends in [`Pool::finish`].
    ///
    /// Among requests, the search starts after the tenant that was served last, and wraps around. For example, if the tenants 1 and 2 have
    /// the targets `a b c` and `x`, the order is `a x b c`.
    fn take(&self, state: &mut State<T>) -> Option<(JobId, Option<T>)> {
        // A job without targets has a read in progress, so few are skipped.
        let first_from = |order| {
            state
                .jobs
                .range((order, 0, 0)..)
                .find(|(_, job)| !job.targets.is_empty())
                .map(|(id, _)| *id)
        };
        let id = match first_from(Order::Applying)? {
            first @ (Order::Request(_), ..) => first_from(Order::Request(state.next_tenant)).unwrap_or(first),
            urgent => urgent,
        };
        if let Order::Request(tenant) = id.0 {
            state.next_tenant = tenant.wrapping_add(1);
        }
        let job = state.jobs.get_mut(&id)?;
        let target = job.targets.pop_front()?;
        job.running += 1;
        state.queued -= 1;
        state.reading += 1;
        let bytes = state.queued_bytes.entry(id.0).or_default();
        *bytes -= (self.bytes)(&target);
        if *bytes == 0 {
            state.queued_bytes.remove(&id.0);
        }
        Some((id, if job.is_cancelled() { None } else { Some(target) }))
    }

    /// Ends a read, and returns its job if that has finished. A job stays queued while it has a read in progress, which may add targets.
    ///
    /// `more` goes to the front of the job, so the rows of one log entry are taken before the next entry. It is accepted even if the
    /// queue is full, but it counts against later jobs.
    fn finish(&self, state: &mut State<T>, id: JobId, more: Vec<T>) -> Option<Job<T>> {
        state.reading -= 1;
        self.count_queued(state, id.0, &more);
        let job = state.jobs.get_mut(&id)?;
        job.running -= 1;
        more.into_iter().rev().for_each(|target| job.targets.push_front(target));
        (job.running == 0 && job.targets.is_empty()).then(|| state.jobs.remove(&id))?
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        RwLock,
        atomic::{AtomicUsize, Ordering::SeqCst},
    };

    use super::*;

    fn join(prefetch: Prefetch) {
        prefetch.finished.blocking_recv().unwrap_err();
    }

    #[test]
    fn slow_reads_overlap_up_to_the_limit() {
        static READING: AtomicUsize = AtomicUsize::new(0);
        static MOST: AtomicUsize = AtomicUsize::new(0);
        let read = |()| {
            MOST.fetch_max(READING.fetch_add(1, SeqCst) + 1, SeqCst);
            std::thread::sleep(if MOST.load(SeqCst) < MAX_THREADS {
                20 * MAX_SAMPLE
            } else {
                MAX_SAMPLE
            });
            READING.fetch_sub(1, SeqCst);
            Vec::new()
        };
        join(Pool::new(|()| 1, read).start(Order::Log, vec![(); 1_000]).unwrap());
        assert!((MAX_THREADS / 4..=MAX_THREADS).contains(&MOST.load(SeqCst)), "{MOST:?}");
        assert_eq!(READING.load(SeqCst), 0);
    }

    #[test]
    fn queue_is_bounded_ordered_and_skips_cancelled_jobs() {
        let pool = Pool::new(|_| MAX_QUEUED_BYTES / 4, |_: char| Vec::new());
        // No thread starts, so that the test takes the targets itself.
        pool.state.lock().active = MAX_THREADS;
        let start = |order, targets: &str| pool.start(order, targets.chars().collect());
        let _waiting = [
            start(Order::Request(1), "fhi"),
            start(Order::Request(1), "d"),
            start(Order::Request(2), "eg"),
        ];
        assert!(start(Order::Request(1), "x").is_none());
        start(Order::Log, "bc").unwrap().detach();
        drop(start(Order::Log, "y"));
        let _applying = start(Order::Applying, "a");
        let taken = std::iter::from_fn(|| pool.take(&mut pool.state.lock()));
        assert_eq!(taken.filter_map(|(_, target)| target).collect::<String>(), "abcdefghi");
        assert!(start(Order::Request(1), "x").is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_read_leaves_its_request_time() {
        static DISK: RwLock<Vec<()>> = RwLock::new(Vec::new());
        std::mem::forget(DISK.write());
        let pool = Pool::new(|()| 1, |()| DISK.read().unwrap().clone());
        for (timeout, waited) in [(MAX_WAIT, MAX_WAIT / 2), (10 * MAX_WAIT, MAX_WAIT)] {
            let started = tokio::time::Instant::now();
            pool.start(Order::Log, vec![()]).unwrap().wait(started + timeout).await;
            assert_eq!(started.elapsed(), waited);
        }
    }
}
