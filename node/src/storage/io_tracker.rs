//! Which call into a store is under way, for those who watch for disks that hang. In: the word of the thread that makes the calls. Out: one
//! number per call, without a clock. Absent: how long a call may take (`raft`), and the work between two calls: a thread that is busy is no
//! disk that hangs.

use std::{
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// What the slowest disk that is worth having flushes, bytes per second: a flush of much data may take longer than another call.
const MIN_FLUSH_BYTES_PER_SECOND: u64 = 16 << 20;

/// Whether the rows of the write under way are on disk.
type IsWritten = Box<dyn Fn() -> bool + Send>;

/// The calls of one thread. It costs two stores to memory per call: no clock is read, the watcher has its own.
#[derive(Default)]
pub struct IoTracker {
    /// Odd during a call.
    count: AtomicU64,
    extra_ms: AtomicU64,
    is_written: Mutex<Option<IsWritten>>,
}

/// A call that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingIo {
    /// Another one for each call.
    pub id: u64,
    /// How much longer than another call it may take.
    pub extra_time: Duration,
}

impl IoTracker {
    /// Makes a call.
    pub fn track<T>(&self, operation: impl FnOnce() -> T) -> T {
        // One thread alone writes here.
        let count = self.count.load(Ordering::Relaxed);
        self.count.store(count + 1, Ordering::Relaxed);
        let outcome = operation();
        self.count.store(count + 2, Ordering::Relaxed);
        outcome
    }

    /// Makes a call that flushes so many bytes.
    pub fn track_flush<T>(&self, bytes: u64, operation: impl FnOnce() -> T) -> T {
        self.extra_ms.store(bytes * 1_000 / MIN_FLUSH_BYTES_PER_SECOND, Ordering::Relaxed);
        let outcome = self.track(operation);
        self.extra_ms.store(0, Ordering::Relaxed);
        outcome
    }

    /// Within a call that writes: from when `written` says so its rows are on disk, and it only waits for the engine's own threads to catch
    /// up. That is back-pressure, and no call any more. `written` is asked by other threads and must not block.
    pub(super) fn track_until<T>(&self, is_written: impl Fn() -> bool + Send + 'static, write: impl FnOnce() -> T) -> T {
        *self.lock() = Some(Box::new(is_written));
        let outcome = write();
        *self.lock() = None;
        outcome
    }

    /// The call that waits for the disk at the moment.
    pub fn pending(&self) -> Option<PendingIo> {
        let id = self.count.load(Ordering::Relaxed);
        if id.is_multiple_of(2) || self.lock().as_ref().is_some_and(|is_written| is_written()) {
            return None;
        }
        let extra_time = Duration::from_millis(self.extra_ms.load(Ordering::Relaxed));
        Some(PendingIo { id, extra_time })
    }

    fn lock(&self) -> MutexGuard<'_, Option<IsWritten>> {
        self.is_written.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for IoTracker {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Calls").field(&self.pending()).finish()
    }
}

#[allow(clippy::unwrap_used)]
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
            assert!(tracker.pending().is_some(), "what comes after it is one again");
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
