//! Tracks the store operation in progress, so that `raft` can detect a stalled disk. Time between operations is not tracked, because a busy
//! thread is not a stalled disk.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use crate::locked::Locked;

/// Flush throughput of the slowest supported disk. It determines the extra time that a large flush may take.
const MIN_FLUSH_BYTES_PER_SECOND: u64 = 16 << 20;

/// Returns whether the current operation waits for something other than the disk.
type IsExempt = Box<dyn Fn() -> bool + Send>;

/// Tracks the store operations that run one at a time, with two atomic stores each. It reads no clock: the observer measures time.
#[derive(Default)]
pub struct IoTracker {
    /// Odd while an operation is in progress.
    count: AtomicU64,
    extra_ms: AtomicU64,
    is_exempt: Locked<Option<IsExempt>>,
}

/// A store operation in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingIo {
    /// Unique for each operation.
    pub id: u64,
    /// Time that the operation may take beyond the normal limit.
    pub extra_time: Duration,
}

impl IoTracker {
    /// Runs `operation` and tracks it.
    pub fn track<T>(&self, operation: impl FnOnce() -> T) -> T {
        // Only one thread at a time writes the counter.
        let count = self.count.load(Ordering::Relaxed);
        self.count.store(count + 1, Ordering::Relaxed);
        let outcome = operation();
        self.count.store(count + 2, Ordering::Relaxed);
        outcome
    }

    /// Tracks an operation that flushes `bytes` bytes.
    pub fn track_flush<T>(&self, bytes: u64, operation: impl FnOnce() -> T) -> T {
        self.extra_ms.store(bytes * 1_000 / MIN_FLUSH_BYTES_PER_SECOND, Ordering::Relaxed);
        let outcome = self.track(operation);
        self.extra_ms.store(0, Ordering::Relaxed);
        outcome
    }

    /// Tracks `write`, which does not count as pending while `is_exempt` returns true. Other threads call that, so it must not block.
    pub(super) fn track_unless<T>(&self, is_exempt: impl Fn() -> bool + Send + 'static, write: impl FnOnce() -> T) -> T {
        *self.is_exempt.lock() = Some(Box::new(is_exempt));
        let outcome = self.track(write);
        *self.is_exempt.lock() = None;
        outcome
    }

    /// Returns the operation that is currently waiting for the disk, if any.
    pub fn pending(&self) -> Option<PendingIo> {
        let id = self.count.load(Ordering::Relaxed);
        if id.is_multiple_of(2) || self.is_exempt.lock().as_ref().is_some_and(|is_exempt| is_exempt()) {
            return None;
        }
        let extra_time = Duration::from_millis(self.extra_ms.load(Ordering::Relaxed));
        Some(PendingIo { id, extra_time })
    }
}

impl std::fmt::Debug for IoTracker {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("IoTracker").field(&self.pending()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, atomic::AtomicBool};

    use super::*;

    #[test]
    fn each_operation_has_a_new_id_and_ends_on_return() {
        let tracker = IoTracker::default();
        assert_eq!(tracker.pending(), None);
        let pending_id = || tracker.pending().map(|io| io.id);
        let first = tracker.track(pending_id);
        let second = tracker.track(pending_id);
        assert!(first.is_some() && second.is_some() && first != second, "{first:?} {second:?}");
        assert_eq!(tracker.pending(), None);
    }

    #[test]
    fn back_pressure_after_a_write_is_not_pending_io() {
        let tracker = IoTracker::default();
        let on_disk = Arc::new(AtomicBool::new(false));
        let is_exempt = {
            let on_disk = Arc::clone(&on_disk);
            move || on_disk.load(Ordering::Relaxed)
        };
        tracker.track_unless(is_exempt, || {
            assert!(tracker.pending().is_some());
            on_disk.store(true, Ordering::Relaxed);
            assert_eq!(tracker.pending(), None);
        });
        assert!(tracker.track(|| tracker.pending().is_some()), "the next operation is pending");
    }

    #[test]
    fn large_flush_gets_extra_time() {
        let tracker = IoTracker::default();
        let extra_time = tracker.track_flush(64 << 20, || tracker.pending().unwrap().extra_time);
        assert_eq!(extra_time, Duration::from_secs(4));
        assert_eq!(tracker.track(|| tracker.pending().unwrap().extra_time), Duration::ZERO);
    }
}
