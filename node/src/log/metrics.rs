//! What the log counts. Written by its threads, read by anyone.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::entry_table::LogSize;

/// Counters since the log was opened, and some facts about now.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WalMetrics {
    /// Groups written.
    pub groups: u64,
    /// `fdatasync` calls on segments in use.
    pub fsyncs: u64,
    /// Bytes of records written.
    pub bytes: u64,
    /// Entries written.
    pub entries: u64,
    /// Segments taken into use since the log was opened.
    pub segments: u64,
    /// Entries that the log holds now.
    pub size: LogSize,
    /// The slowest group, from the write to the end of its `fdatasync`.
    pub slowest_group: Duration,
    /// How long the call to a file that the writer is in has been under way; `None` between groups. A disk that hangs shows here;
    /// waiting for disk space does not count, nor does a group whose calls all return.
    pub pending_io: Option<Duration>,
    /// Whether the log waits for disk space: it acknowledges nothing until there is some, then goes on by itself.
    pub waiting_for_space: bool,
}

/// What [`now`] counts from.
static CLOCK_START: LazyLock<Instant> = LazyLock::new(Instant::now);

fn now_micros() -> u64 {
    u64::try_from(CLOCK_START.elapsed().as_micros()).unwrap_or(u64::MAX)
}

/// The counters behind [`WalMetrics`].
#[derive(Default)]
pub(super) struct Counters {
    /// When the group under way began, microseconds plus one; 0 for none.
    group_started: AtomicU64,
    /// The same of the call under way.
    io_started: AtomicU64,
    slowest_group: AtomicU64,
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

    /// A call within a group has returned.
    pub(super) fn finish_io(&self) {
        self.io_started.store(now_micros() + 1, Ordering::Relaxed);
    }

    /// Nothing is asked of the disk from here on: a flush has ended, or there is no space.
    pub(super) fn set_idle(&self) {
        self.group_started.store(0, Ordering::Relaxed);
        self.io_started.store(0, Ordering::Relaxed);
    }

    pub(super) fn finish_group(&self, bytes: u64, entries: u64) {
        self.io_started.store(0, Ordering::Relaxed);
        let started = self.group_started.swap(0, Ordering::Relaxed).saturating_sub(1);
        self.slowest_group
            .fetch_max(now_micros().saturating_sub(started), Ordering::Relaxed);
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
