//! What the apply thread is doing, for others to see. In: its calls into the store, and its own word. Out: how long one call has been
//! waiting for the disk, and whether there is no space; and back to the thread: that the rest is not wanted any more. Absent: the batches.
//! However long one of them takes, only a single call that does not return says that the disk hangs.

use std::{
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::time::Instant;

use crate::storage::IoTracker;

/// Shared between the apply thread and its group.
#[derive(Debug)]
pub(crate) struct ApplyProgress {
    calls: Arc<IoTracker>,
    /// The number of the last call that was seen under way, and since when. Each question keeps it, at least ten times a second: so much
    /// shorter than it is may a stall look.
    observed: Mutex<Option<(u64, Instant)>>,
    waiting: AtomicBool,
    closing: Mutex<bool>,
    closed: Condvar,
}

#[cfg(test)]
impl Default for ApplyProgress {
    fn default() -> Self {
        ApplyProgress::new(Arc::default())
    }
}

impl ApplyProgress {
    pub(crate) fn new(calls: Arc<IoTracker>) -> Self {
        ApplyProgress {
            calls,
            observed: Mutex::new(None),
            waiting: AtomicBool::new(false),
            closing: Mutex::new(false),
            closed: Condvar::new(),
        }
    }

    pub(crate) fn set_waiting_for_space(&self, waiting: bool) {
        self.waiting.store(waiting, Ordering::Relaxed);
    }

    /// How long the call under way has been waiting for the disk; none between calls, and while there is no space.
    pub(crate) fn stalled_for(&self) -> Option<Duration> {
        let mut observed = self.observed.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(call) = self.calls.pending() else {
            *observed = None;
            return None;
        };
        let same_call = observed.filter(|(number, _)| *number == call.id);
        let (_, since) = *observed.insert(same_call.unwrap_or_else(|| (call.id, Instant::now())));
        Some(since.elapsed().saturating_sub(call.extra_time))
    }

    /// Whether a batch waits for disk space.
    pub(crate) fn is_waiting_for_space(&self) -> bool {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Ends a wait for space, now and from now on.
    pub(crate) fn close(&self) {
        *self.lock() = true;
        self.closed.notify_all();
    }

    /// Pauses; false when the group closes.
    pub(crate) fn sleep(&self, duration: Duration) -> bool {
        let waited = self.closed.wait_timeout_while(self.lock(), duration, |closing| !*closing);
        let (closing, _) = waited.unwrap_or_else(PoisonError::into_inner);
        !*closing
    }

    fn lock(&self) -> MutexGuard<'_, bool> {
        self.closing.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
