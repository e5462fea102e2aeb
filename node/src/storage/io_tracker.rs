//! Tracks the store operation in progress, so that `raft` can detect a stalled disk. Time between operations is not tracked, because a busy
//! thread is not a stalled disk.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use crate::locked::Locked;

/// Flush throughput of the slowest supported disk. It determines the extra time that a large flush may take.
const MIN_FLUSH_BYTES_PER_SECOND: u64 = 16 << 20;

/// Returns whether the rows of the current write are on disk.
type IsWritten = Box<dyn Fn() -> bool + Send>;

/// Tracks the store operations of one thread, at the cost of two atomic stores each. It reads no clock: the observer measures time.
#[derive(Default)]
pub struct IoTracker {
    /// Odd while an operation is in progress.
    count: AtomicU64,
    extra_ms: AtomicU64,
    is_written: Locked<Option<IsWritten>>,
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
        // Only one thread writes the counter.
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

    /// Runs `write` inside a tracked operation, which stops counting as pending once `is_written` returns true. The rows are then on disk,
    /// and any further wait is back-pressure from the engine's background threads. Other threads call `is_written`, so it must not block.
    pub(super) fn track_until<T>(&self, is_written: impl Fn() -> bool + Send + 'static, write: impl FnOnce() -> T) -> T {
        *self.is_written.lock() = Some(Box::new(is_written));
        let outcome = write();
        *self.is_written.lock() = None;
        outcome
    }

    /// Returns the operation that is currently waiting for the disk, if any.
    pub fn pending(&self) -> Option<PendingIo> {
        let id = self.count.load(Ordering::Relaxed);
        if id.is_multiple_of(2) || self.is_written.lock().as_ref().is_some_and(|is_written| is_written()) {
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
        let (first, second) = (tracker.track(pending_id), tracker.track(pending_id));
        assert!(first.is_some() && second.is_some() && first != second, "{first:?} {second:?}");
        assert_eq!(tracker.pending(), None);
    }

    #[test]
    fn back_pressure_after_a_write_is_not_pending_io() {
        let tracker = IoTracker::default();
        let on_disk = Arc::new(AtomicBool::new(false));
        let is_written = {
            let on_disk = Arc::clone(&on_disk);
            move || on_disk.load(Ordering::Relaxed)
        };
        tracker.track(|| {
            tracker.track_until(is_written, || {
                assert!(tracker.pending().is_some());
                on_disk.store(true, Ordering::Relaxed);
                assert_eq!(tracker.pending(), None);
            });
            assert!(tracker.pending().is_some(), "the operation is pending again after the write");
        });
    }

    #[test]
    fn large_flush_gets_extra_time() {
        let tracker = IoTracker::default();
        let extra_time = tracker.track_flush(64 << 20, || tracker.pending().unwrap().extra_time);
        assert_eq!(extra_time, Duration::from_secs(4));
        assert_eq!(tracker.track(|| tracker.pending().unwrap().extra_time), Duration::ZERO);
    }
}
