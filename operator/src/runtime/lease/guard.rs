//! Whether this replica may write now.
//!
//! In: the renewals of one term as the Lease's holder. Out: how long a write that begins now may take. Absent: the API server.

use std::{
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use crate::runtime::locked::Locked;

/// A moment by both clocks: the monotonic one stands still while the machine is suspended, and the time of day may be set back.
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

/// One term as the holder. Clones share it. A later term has another guard, so work left over from this one never writes again.
#[derive(Clone, Debug)]
pub struct LeaseGuard {
    duration: Duration,
    epoch: u64,
    /// When the last successful renewal was sent; none once the term is over.
    renewed: Arc<Locked<Option<ClockReading>>>,
}

/// A request was stopped because another replica may be active.
#[derive(Debug, thiserror::Error)]
#[error("the operator's lease is not held: another replica may be active")]
pub struct NotHeld;

impl LeaseGuard {
    /// A term on a Lease of this duration, acquired by a request that was sent at `begun`.
    pub fn new(duration: Duration, sent_at: ClockReading) -> Self {
        let unix = sent_at.wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        LeaseGuard {
            duration,
            epoch: u64::try_from(unix.as_millis()).unwrap_or(u64::MAX),
            renewed: Arc::new(Locked::new(Some(sent_at))),
        }
    }

    /// When the term began, Unix milliseconds. Unlike a counter in the Lease, it goes on rising when the Lease is deleted or restored.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// For how long writes may still begin: two thirds of the duration from the last renewal.
    pub fn remaining(&self) -> Duration {
        let renewed = *self.renewed.lock();
        renewed.map_or(Duration::ZERO, |renewed| (self.duration * 2 / 3).saturating_sub(renewed.elapsed()))
    }

    /// How long a write that begins now may take, so that it has ended before a standby takes over.
    ///
    /// # Errors
    /// [`NotHeld`]
    pub fn check(&self) -> Result<Duration, NotHeld> {
        match self.remaining() {
            Duration::ZERO => Err(NotHeld),
            remaining => Ok(remaining + self.duration / 4),
        }
    }

    /// Whether the API server has confirmed this term in answer to a request sent after `moment`.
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
        assert!(renewed_ago(9, 0).check().is_err(), "the time of day was set back");
    }
}
