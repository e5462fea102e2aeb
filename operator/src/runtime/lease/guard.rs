//! Decides from the last Lease renewal whether this replica may write, and how long a write may take.

use std::{
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use crate::runtime::locked::Locked;

/// A reading of both clocks. The monotonic clock stops while the machine is suspended, and the wall clock may be set back.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    monotonic: Instant,
    wall: SystemTime,
}

impl ClockReading {
    pub fn now() -> Self {
        ClockReading {
            monotonic: Instant::now(),
            wall: SystemTime::now(),
        }
    }

    fn elapsed(&self) -> Duration {
        self.monotonic.elapsed().max(self.wall.elapsed().unwrap_or_default())
    }
}

/// One term as the Lease holder, shared by all clones. Each term has a new guard, so work left over from an earlier term can never write.
#[derive(Clone, Debug)]
pub struct LeaseGuard {
    duration: Duration,
    epoch: u64,
    /// The send time of the last successful renewal, or `None` once the term has ended.
    renewed: Arc<Locked<Option<ClockReading>>>,
}

/// A write was blocked because another replica may be active.
#[derive(Debug, thiserror::Error)]
#[error("the operator's lease is not held: another replica may be active")]
pub struct NotHeld;

impl LeaseGuard {
    /// Starts a term on a Lease that was acquired by a request sent at `sent_at`.
    pub fn new(duration: Duration, sent_at: ClockReading) -> Self {
        let unix = sent_at.wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        LeaseGuard {
            duration,
            epoch: u64::try_from(unix.as_millis()).unwrap_or(u64::MAX),
            renewed: Arc::new(Locked::new(Some(sent_at))),
        }
    }

    /// Returns the start of the term in Unix milliseconds. Unlike a counter in the Lease, it keeps rising if the Lease is deleted or
    /// restored.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the time left in which writes may start. The window is two thirds of the Lease duration from the last renewal.
    pub fn remaining(&self) -> Duration {
        let renewed = *self.renewed.lock();
        renewed.map_or(Duration::ZERO, |renewed| (self.duration * 2 / 3).saturating_sub(renewed.elapsed()))
    }

    /// Returns the timeout for a write that starts now, so that it ends before a standby takes over.
    pub fn check(&self) -> Result<Duration, NotHeld> {
        match self.remaining() {
            Duration::ZERO => Err(NotHeld),
            remaining => Ok(remaining + self.duration / 4),
        }
    }

    /// Whether a renewal that was sent after `time` has succeeded.
    pub fn is_confirmed_after(&self, time: Instant) -> bool {
        self.renewed.lock().is_some_and(|renewed| renewed.monotonic > time)
    }

    pub(super) fn renew(&self, sent_at: ClockReading) {
        if let Some(renewed) = self.renewed.lock().as_mut() {
            *renewed = sent_at;
        }
    }

    pub fn end(&self) {
        *self.renewed.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DURATION: Duration = Duration::from_secs(12);

    fn renewed_ago(monotonic: u64, wall: u64) -> LeaseGuard {
        let mut reading = ClockReading::now();
        reading.monotonic -= Duration::from_secs(monotonic);
        reading.wall -= Duration::from_secs(wall);
        LeaseGuard::new(DURATION, reading)
    }

    #[test]
    fn a_write_ends_before_the_lease_does() {
        for age in [0, 3, 6] {
            assert!(Duration::from_secs(age) + renewed_ago(age, age).check().unwrap() < DURATION);
        }
        assert!(renewed_ago(8, 8).check().is_err());
    }

    #[test]
    fn either_clock_expires_the_guard() {
        assert!(renewed_ago(0, 60).check().is_err(), "the machine was suspended");
        assert!(renewed_ago(9, 0).check().is_err(), "the wall clock was set back");
    }
}
