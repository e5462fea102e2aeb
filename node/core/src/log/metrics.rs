//! Metrics of the log. The log's threads update them, and any thread can read them.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::entry_table::LogSize;
use crate::runtime::latency::LatencyHistogram;

/// Counters since the log was opened, and current gauges.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WalMetrics {
    /// Groups written.
    pub groups: u64,
    /// `fdatasync` calls on active segments.
    pub fsyncs: u64,
    /// Bytes of records written.
    pub bytes: u64,
    /// Entries written.
    pub entries: u64,
    /// Segment rollovers.
    pub segments: u64,
    /// Current size of the log.
    pub size: LogSize,
    /// Longest time from the write of a group to the end of its `fdatasync`.
    pub slowest_group: Duration,
    /// Time that the writer has spent in its current file operation, which reveals a stalled disk. It restarts with each operation, and is
    /// `None` between groups and while the log waits for disk space.
    pub pending_io: Option<Duration>,
    /// Whether the log is waiting for disk space. It acknowledges nothing meanwhile, and resumes automatically.
    pub waiting_for_space: bool,
}

/// Origin of [`now_micros`].
static CLOCK_START: LazyLock<Instant> = LazyLock::new(Instant::now);

fn now_micros() -> u64 {
    u64::try_from(CLOCK_START.elapsed().as_micros()).unwrap_or(u64::MAX)
}

/// Atomic counters behind [`WalMetrics`].
#[derive(Default)]
pub(super) struct Counters {
    /// Start time of the current group in microseconds, plus one. 0 means none.
    group_started: AtomicU64,
    /// Start time of the current file operation, encoded like `group_started`.
    io_started: AtomicU64,
    slowest_group: AtomicU64,
    /// The time from the write of each group to the end of its `fdatasync`.
    pub(super) group_latency: LatencyHistogram,
    pub(super) groups: AtomicU64,
    pub(super) fsyncs: AtomicU64,
    pub(super) bytes: AtomicU64,
    pub(super) entries: AtomicU64,
    pub(super) segments: AtomicU64,
    pub(super) waiting_for_space: AtomicBool,
}

impl Counters {
    pub(super) fn start_group(&self) {
        let now = now_micros() + 1;
        self.group_started.store(now, Ordering::Relaxed);
        self.io_started.store(now, Ordering::Relaxed);
    }

    /// Records that a file operation within a group has returned.
    pub(super) fn finish_io(&self) {
        self.io_started.store(now_micros() + 1, Ordering::Relaxed);
    }

    /// Records that no I/O is pending, because a flush has finished or the disk is full.
    pub(super) fn set_idle(&self) {
        self.group_started.store(0, Ordering::Relaxed);
        self.io_started.store(0, Ordering::Relaxed);
    }

    pub(super) fn finish_group(&self, bytes: u64, entries: u64) {
        self.io_started.store(0, Ordering::Relaxed);
        let started = self.group_started.swap(0, Ordering::Relaxed).saturating_sub(1);
        let elapsed = now_micros().saturating_sub(started);
        self.slowest_group.fetch_max(elapsed, Ordering::Relaxed);
        self.group_latency.record(Duration::from_micros(elapsed));
        self.groups.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.entries.fetch_add(entries, Ordering::Relaxed);
    }

    pub(super) fn snapshot(&self, size: LogSize) -> WalMetrics {
        let started = self.io_started.load(Ordering::Relaxed).checked_sub(1);
        WalMetrics {
            groups: self.groups.load(Ordering::Relaxed),
            fsyncs: self.fsyncs.load(Ordering::Relaxed),
            bytes: self.bytes.load(Ordering::Relaxed),
            entries: self.entries.load(Ordering::Relaxed),
            segments: self.segments.load(Ordering::Relaxed),
            size,
            slowest_group: Duration::from_micros(self.slowest_group.load(Ordering::Relaxed)),
            pending_io: started.map(|started| Duration::from_micros(now_micros().saturating_sub(started))),
            waiting_for_space: self.waiting_for_space.load(Ordering::Relaxed),
        }
    }
}
