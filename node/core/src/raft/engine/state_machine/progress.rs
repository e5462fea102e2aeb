//! Exposes the duration of the current store calls of the apply and commit threads, and whether the apply thread waits for disk space. Also
//! interrupts that wait on shutdown.
//!
//! Stalls are measured per store call, not per batch: only a single call that does not return indicates a hung disk.

use std::{
    sync::{
        Arc, Condvar, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::time::Instant;

use crate::{locked::Locked, runtime::latency::LatencyHistogram, storage::IoTracker};

/// Shared between the apply thread and its group.
#[derive(Debug)]
pub(crate) struct ApplyProgress {
    /// The time to apply each batch.
    pub(crate) latency: LatencyHistogram,
    timers: [CallTimer; 2],
    waiting: AtomicBool,
    closing: Locked<bool>,
    closed: Condvar,
}

#[cfg(test)]
impl Default for ApplyProgress {
    fn default() -> Self {
        ApplyProgress::new(Default::default())
    }
}

impl ApplyProgress {
    pub(crate) fn new(calls: [Arc<IoTracker>; 2]) -> Self {
        ApplyProgress {
            latency: LatencyHistogram::default(),
            timers: calls.map(|calls| CallTimer {
                calls,
                observed: Locked::new(None),
            }),
            waiting: AtomicBool::new(false),
            closing: Locked::new(false),
            closed: Condvar::new(),
        }
    }

    pub(crate) fn set_waiting_for_space(&self, waiting: bool) {
        self.waiting.store(waiting, Ordering::Relaxed);
    }

    /// The longest time that a current store call has waited for the disk. `None` between calls and while waiting for space.
    pub(crate) fn stalled_for(&self) -> Option<Duration> {
        self.timers.iter().filter_map(CallTimer::stalled_for).max()
    }

    pub(crate) fn is_waiting_for_space(&self) -> bool {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Interrupts the current wait for space and all future ones.
    pub(crate) fn close(&self) {
        *self.closing.lock() = true;
        self.closed.notify_all();
    }

    /// Sleeps for `duration`. Returns false if the group is shutting down.
    pub(crate) fn sleep(&self, duration: Duration) -> bool {
        let waited = self.closed.wait_timeout_while(self.closing.lock(), duration, |closing| !*closing);
        let (closing, _) = waited.unwrap_or_else(PoisonError::into_inner);
        !*closing
    }
}

#[derive(Debug)]
struct CallTimer {
    calls: Arc<IoTracker>,
    /// The number of the last store call observed in progress, and when it was first observed. Polled at least ten times a second, so a
    /// stall is underestimated by at most that interval.
    observed: Locked<Option<(u64, Instant)>>,
}

impl CallTimer {
    fn stalled_for(&self) -> Option<Duration> {
        let mut observed = self.observed.lock();
        let Some(call) = self.calls.pending() else {
            *observed = None;
            return None;
        };
        let same_call = observed.filter(|(number, _)| *number == call.id);
        let (_, since) = *observed.insert(same_call.unwrap_or_else(|| (call.id, Instant::now())));
        Some(since.elapsed().saturating_sub(call.extra_time))
    }
}
