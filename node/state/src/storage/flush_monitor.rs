//! Detects that the storage engine has stopped flushing, so that the member stops receiving requests, and exports the sizes of memtables
//! and journals as metrics. The remedy is a restart, which rebuilds the memtables from the journals.
//!
//! fjall's workers both consume from and produce into one bounded queue, and deadlock if all of them wait for space in it (fjall pull
//! request 323). Flushing then stops, and memory and disk fill up silently. With three workers ([`super::engine`]), this requires three
//! keyspaces with full memtables while the queue of 1,000 is full. The monitor reports this, or a stall with any other cause, before memory
//! runs out.

use std::{
    path::Path,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use super::{
    engine::Engine,
    open_keyspaces::{JOURNAL_BYTES, Memtable},
};
use crate::locked::Locked;

/// A poll is cheap: it reads the size of each memtable and of a few files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a growing memtable, or the journals, may exceed their limit. A worker normally rotates a memtable within milliseconds, or
/// within seconds on a slow disk.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Journal size that indicates a stall. Above [`JOURNAL_BYTES`], the engine flushes the memtables that prevent their deletion.
const MAX_JOURNAL_BYTES: u64 = 2 * JOURNAL_BYTES;

/// Memtable and journal sizes at one point in time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Sample {
    memtables: Vec<Memtable>,
    journal_bytes: u64,
}

/// Metrics of the monitor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FlushStats {
    /// Total size of the active memtables.
    pub memtable_bytes: u64,
    pub journal_bytes: u64,
    /// Whether flushing has stopped.
    pub stalled: bool,
}

/// Monitors the flushes of a member's current storage engine. Clones share their state.
#[derive(Clone, Default)]
pub struct FlushMonitor {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    engine: Locked<Weak<Engine>>,
    stall_reason: Locked<Option<String>>,
    memtable_bytes: AtomicU64,
    journal_bytes: AtomicU64,
}

/// Stops the monitor's thread when dropped.
pub struct FlushMonitorGuard(Arc<AtomicBool>);

impl Drop for FlushMonitorGuard {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl FlushMonitor {
    /// Switches the monitor to `engine`, without keeping the engine open.
    pub(super) fn attach(&self, engine: &Arc<Engine>) {
        *self.shared.engine.lock() = Arc::downgrade(engine);
    }

    /// The current engine, or `None` while the store is being replaced or reopened.
    pub(super) fn engine(&self) -> Option<Arc<Engine>> {
        self.shared.engine.lock().upgrade()
    }

    /// Starts the polling thread. While `is_disk_stalled` returns true, missing flushes are the disk's fault and do not count.
    pub fn start(&self, is_disk_stalled: impl Fn() -> bool + Send + 'static) -> std::io::Result<FlushMonitorGuard> {
        let stop = Arc::new(AtomicBool::new(false));
        let monitor = self.clone();
        let stopped = Arc::clone(&stop);
        std::thread::Builder::new().name("flush-watch".to_owned()).spawn(move || {
            let mut detector = StallDetector::default();
            // Advances once per poll, which excludes time in which the process was paused or the disk was stalled.
            let mut now = Instant::now();
            while !stopped.load(Ordering::Relaxed) {
                std::thread::sleep(POLL_INTERVAL);
                if !is_disk_stalled()
                    && let Some(sample) = monitor.sample()
                {
                    now += POLL_INTERVAL;
                    monitor.record(&mut detector, &sample, now);
                }
            }
        })?;
        Ok(FlushMonitorGuard(stop))
    }

    /// Returns the results of the last poll.
    pub fn stats(&self) -> FlushStats {
        FlushStats {
            memtable_bytes: self.shared.memtable_bytes.load(Ordering::Relaxed),
            journal_bytes: self.shared.journal_bytes.load(Ordering::Relaxed),
            stalled: self.shared.stall_reason.lock().is_some(),
        }
    }

    /// Fails with a human-readable reason if flushing appears to have stopped.
    pub fn check(&self) -> Result<(), String> {
        self.shared.stall_reason.lock().clone().map_or(Ok(()), Err)
    }

    fn sample(&self) -> Option<Sample> {
        let engine = self.engine()?;
        Some(Sample {
            memtables: engine.keyspaces.memtables(),
            journal_bytes: journal_bytes(&engine.directory),
        })
    }

    fn record(&self, detector: &mut StallDetector, sample: &Sample, now: Instant) {
        let bytes = sample.memtables.iter().map(|memtable| memtable.bytes).sum();
        self.shared.memtable_bytes.store(bytes, Ordering::Relaxed);
        self.shared.journal_bytes.store(sample.journal_bytes, Ordering::Relaxed);
        let stall = detector.detect(sample, now);
        let mut current = self.shared.stall_reason.lock();
        match (&stall, current.is_some()) {
            (Some(reason), false) => tracing::error!(reason, "the storage engine has stopped flushing"),
            (None, true) => tracing::info!("the storage engine has resumed flushing"),
            _ => {}
        }
        *current = stall;
    }
}

/// Sums the sizes of the engine's `*.jnl` files. Querying the engine instead would wait for the lock that writers hold.
fn journal_bytes(directory: &Path) -> u64 {
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let journals = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "jnl"));
    journals.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

/// Distinguishes a backlog from a stall.
#[derive(Default)]
struct StallDetector {
    /// First sample and time at which each memtable exceeded its limit. At most one entry per keyspace.
    oversized: Vec<(Memtable, Instant)>,
    journals_since: Option<Instant>,
}

impl StallDetector {
    /// Returns the reason if flushing appears to have stopped.
    fn detect(&mut self, sample: &Sample, now: Instant) -> Option<String> {
        let before = std::mem::take(&mut self.oversized);
        for memtable in sample.memtables.iter().filter(|memtable| memtable.bytes > memtable.limit) {
            let same = |(first, _): &&(Memtable, Instant)| first.keyspace == memtable.keyspace && first.id == memtable.id;
            self.oversized.push(before.iter().find(same).copied().unwrap_or((*memtable, now)));
        }
        let is_oversized = sample.journal_bytes > MAX_JOURNAL_BYTES;
        self.journals_since = if is_oversized { self.journals_since.or(Some(now)) } else { None };

        let timed_out = |since: Instant| now.saturating_duration_since(since) >= STALL_TIMEOUT;
        let remedy = "restart this member before its memory or its volume is full, and check the volume";
        // Each write to a full memtable requests a flush again. A memtable without further writes may stay unflushed, but does not grow.
        let stuck = sample.memtables.iter().find(|memtable| {
            let is_stuck = |(first, since): &(Memtable, Instant)| {
                first.keyspace == memtable.keyspace && first.id == memtable.id && first.bytes < memtable.bytes && timed_out(*since)
            };
            self.oversized.iter().any(is_stuck)
        });
        if let Some(Memtable {
            keyspace, bytes, limit, ..
        }) = stuck
        {
            return Some(format!(
                "the storage engine has not flushed the full memtable of {keyspace} for {} s: it holds {bytes} bytes, and its limit is \
                 {limit}; {remedy}",
                STALL_TIMEOUT.as_secs()
            ));
        }
        self.journals_since.filter(|since| timed_out(*since)).map(|_| {
            format!(
                "the journals of the storage engine hold {} bytes, and their limit is {JOURNAL_BYTES}: their memtables are not being \
                 flushed; {remedy}",
                sample.journal_bytes
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{FjallStore, Keyspace, RowWrite, Store as _};

    fn sample(id: u64, bytes: u64, journal_bytes: u64) -> Sample {
        let memtable = Memtable {
            keyspace: "records",
            id,
            bytes,
            limit: 100,
        };
        Sample {
            memtables: vec![memtable],
            journal_bytes,
        }
    }

    /// Polls once per simulated second, and returns whether each poll reported a stall.
    fn poll_30_seconds(sample_at: impl Fn(u64) -> Sample) -> (FlushMonitor, Vec<bool>) {
        let monitor = FlushMonitor::default();
        let mut detector = StallDetector::default();
        let start = Instant::now();
        let stalled = (0..30).map(|second| {
            monitor.record(&mut detector, &sample_at(second), start + Duration::from_secs(second));
            monitor.check().is_err()
        });
        let stalled = stalled.collect();
        (monitor, stalled)
    }

    #[test]
    fn growing_full_memtable_is_a_stall_after_ten_seconds_until_flushed() {
        let (monitor, stalled) = poll_30_seconds(|second| {
            if second < 5 {
                sample(1, 90, 0)
            } else if second < 25 {
                sample(1, 100 + second, 7)
            } else {
                sample(2, 10, 7)
            }
        });
        let expected: Vec<bool> = (0..30).map(|second| (15..25).contains(&second)).collect();
        assert_eq!(stalled, expected);
        assert_eq!(
            monitor.stats(),
            FlushStats {
                memtable_bytes: 10,
                journal_bytes: 7,
                stalled: false
            }
        );
    }

    #[test]
    fn slow_flushes_and_idle_memtables_are_not_a_stall() {
        let (_, stalled) = poll_30_seconds(|second| sample(second / 9, 200 + second, MAX_JOURNAL_BYTES));
        assert!(!stalled.contains(&true), "a new memtable every nine seconds: {stalled:?}");
        let (_, stalled) = poll_30_seconds(|_| sample(1, 101, 0));
        assert!(!stalled.contains(&true), "no further writes: {stalled:?}");
    }

    #[test]
    fn oversized_journals_are_reported_with_a_remedy() {
        let (monitor, stalled) = poll_30_seconds(|second| sample(second, 10, MAX_JOURNAL_BYTES + u64::from(second >= 10)));
        assert_eq!(stalled.iter().position(|stalled| *stalled), Some(20));
        let reason = monitor.check().unwrap_err();
        assert!(
            reason.contains("268435457 bytes") && reason.contains("restart this member"),
            "{reason}"
        );
        assert!(monitor.stats().stalled);
    }

    #[test]
    fn samples_come_from_the_current_engine() {
        let directory = tempfile::tempdir().unwrap();
        let mut store = FjallStore::open(directory.path()).unwrap();
        let monitor = store.flush_monitor();
        let write = |key: &str| RowWrite {
            keyspace: Keyspace::Records,
            key: key.as_bytes().to_vec(),
            value: Some(bytes::Bytes::from(vec![7; 4_096])),
        };
        let before = monitor.sample().unwrap();
        store.write((0..100).map(|number| write(&format!("{number}"))).collect());
        store.commit();
        let after = monitor.sample().unwrap();
        let bytes = |sample: &Sample| sample.memtables.iter().map(|memtable| memtable.bytes).sum::<u64>();
        assert!(bytes(&after) >= bytes(&before) + 409_600, "{before:?}, {after:?}");
        assert!(after.journal_bytes > 0, "{after:?}");
        assert_eq!(after.memtables.len(), Keyspace::ALL.len());
        store.reopen().unwrap();
        assert!(monitor.sample().is_some(), "the monitor follows the reopened store");
        drop(store);
        assert!(monitor.sample().is_none(), "the monitor does not keep the store open");
    }
}
