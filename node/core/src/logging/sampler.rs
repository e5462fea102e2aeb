//! Rate limiting for log lines that unauthenticated clients can trigger at will.

use std::{
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Allows one log line per second, and counts the suppressed ones.
#[derive(Debug, Default)]
pub struct LogSampler {
    /// The second of the last logged line plus one, or 0 if there was none.
    last: AtomicU64,
    suppressed: AtomicU64,
}

impl LogSampler {
    pub const fn new() -> Self {
        LogSampler {
            last: AtomicU64::new(0),
            suppressed: AtomicU64::new(0),
        }
    }

    /// If the line should be logged, returns how many were suppressed since the last one. Otherwise counts it as suppressed.
    pub fn sample(&self) -> Option<u64> {
        self.sample_at(STARTED.elapsed().as_secs())
    }

    fn sample_at(&self, second: u64) -> Option<u64> {
        let last = self.last.load(Ordering::Relaxed);
        let is_due = last <= second
            && self
                .last
                .compare_exchange(last, second + 1, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok();
        if is_due {
            return Some(self.suppressed.swap(0, Ordering::Relaxed));
        }
        self.suppressed.fetch_add(1, Ordering::Relaxed);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::LogSampler;

    #[test]
    fn logs_once_per_second_with_the_suppressed_count() {
        let sampler = LogSampler::new();
        let written: Vec<_> = [0, 0, 0, 1, 1, 7].into_iter().map(|second| sampler.sample_at(second)).collect();
        assert_eq!(written, [Some(0), None, None, Some(2), None, Some(1)]);
    }
}
