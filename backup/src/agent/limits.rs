//! Bounds the memory and the bandwidth of all shards together, and the size of increments. A writer of a large stream holds about 10 MiB.

use std::time::Duration;

use kvfleet_api::backup::MAX_INCREMENT_BYTES;
use kvfleet_sync::locked::Locked;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};

/// A stream up to this size needs little memory.
pub(super) const SMALL_STREAM_BYTES: usize = 1 << 20;
const MEDIUM_STREAM_BYTES: u64 = 256 << 20;
/// Unused bandwidth is saved for this long, so that the time spent on a page counts towards its cost.
const BURST: Duration = Duration::from_secs(1);
/// Copies take turns in slices of a tenth of a second, so a small one never waits for a whole page of a large one.
const SLICES_PER_SECOND: u64 = 10;

/// Each class has its own queue of full copies, so that a tenant never waits for one that is much larger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SizeClass {
    Small,
    Medium,
    Large,
}

impl SizeClass {
    pub(super) fn of(stream_bytes: u64) -> Self {
        match stream_bytes {
            bytes if bytes <= SMALL_STREAM_BYTES as u64 => SizeClass::Small,
            bytes if bytes <= MEDIUM_STREAM_BYTES => SizeClass::Medium,
            _ => SizeClass::Large,
        }
    }
}

/// A first-in, first-out queue for a number of slots.
pub(super) struct Slots(Semaphore);

impl Slots {
    fn new(count: usize) -> Self {
        Slots(Semaphore::new(count))
    }

    /// The slot is held until the result is dropped.
    pub(super) async fn acquire(&self) -> Option<SemaphorePermit<'_>> {
        self.0.acquire().await.ok()
    }

    pub(super) fn try_acquire(&self) -> Option<SemaphorePermit<'_>> {
        self.0.try_acquire().ok()
    }
}

pub(super) struct Limits {
    /// For the part of a shard's increment that exceeds [`SMALL_STREAM_BYTES`].
    pub(super) large_increments: Slots,
    pub(super) own_increments: Slots,
    pub(super) fingerprints: Slots,
    /// For the index of a timeline.
    pub(super) indexes: Slots,
    pub(super) scrubs: Slots,
    fulls: [Slots; 3],
    bytes_per_second: u64,
    /// The time at which all bytes so far are paid for.
    paid_until: Locked<Instant>,
}

impl Limits {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Limits {
            large_increments: Slots::new(2),
            own_increments: Slots::new(2),
            fingerprints: Slots::new(1),
            indexes: Slots::new(1),
            scrubs: Slots::new(1),
            fulls: [3, 1, 1].map(Slots::new),
            bytes_per_second: bytes_per_second.max(SLICES_PER_SECOND),
            paid_until: Locked::new(Instant::now()),
        }
    }

    pub(super) fn fulls(&self, class: SizeClass) -> &Slots {
        let [small, medium, large] = &self.fulls;
        match class {
            SizeClass::Small => small,
            SizeClass::Medium => medium,
            SizeClass::Large => large,
        }
    }

    /// Waits until the rate limit of full copies permits these bytes.
    pub(super) async fn throttle(&self, mut bytes: u64) {
        while bytes > 0 {
            let slice = bytes.min(self.bytes_per_second / SLICES_PER_SECOND);
            bytes -= slice;
            tokio::time::sleep_until(self.reserve(slice, Instant::now())).await;
        }
    }

    fn reserve(&self, bytes: u64, now: Instant) -> Instant {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let mut paid_until = self.paid_until.lock();
        *paid_until = (*paid_until).max(now.checked_sub(BURST).unwrap_or(now)) + cost;
        *paid_until
    }
}

/// After an increment that took less time, one of twice the size fits well within the member's deadline.
const GROWTH_THRESHOLD: Duration = Duration::from_secs(15);

/// Adapts the size of increments to a slow repository. A member breaks a stream that is not read within 60 s.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IncrementSize(Option<u64>);

impl IncrementSize {
    /// Returns the `max_bytes` of the next request.
    pub(super) fn max_bytes(self) -> Option<u64> {
        self.0
    }

    pub(super) fn record_broken(&mut self) {
        self.0 = Some((self.0.unwrap_or(MAX_INCREMENT_BYTES) / 2).max(SMALL_STREAM_BYTES as u64));
    }

    /// Keeps a size that is slow to store until the backup has caught up, because each broken stream wastes a minute.
    pub(super) fn record_stored(&mut self, is_point: bool, duration: Duration) {
        let factor = if duration < GROWTH_THRESHOLD { 2 } else { 1 };
        self.0 = self
            .0
            .map(|bytes| bytes * factor)
            .filter(|bytes| !is_point && *bytes < MAX_INCREMENT_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_spread_at_the_rate_and_idle_time_saves_one_second() {
        let limits = Limits::new(1_000);
        let later = Instant::now() + Duration::from_secs(3_600);
        assert_eq!(limits.reserve(1_000, later), later);
        assert_eq!(limits.reserve(500, later), later + Duration::from_millis(500));
        assert_eq!(limits.reserve(2_000, later), later + Duration::from_millis(2_500));
    }

    #[test]
    fn size_is_halved_after_a_broken_stream_and_restored_after_success() {
        let mut size = IncrementSize::default();
        size.record_broken();
        size.record_broken();
        size.record_stored(false, GROWTH_THRESHOLD);
        assert_eq!(size.max_bytes(), Some(64 << 20));
        for expected in [Some(128 << 20), None] {
            size.record_stored(false, Duration::ZERO);
            assert_eq!(size.max_bytes(), expected);
        }
        (0..100).for_each(|_| size.record_broken());
        assert_eq!(size.max_bytes(), Some(1 << 20));
        size.record_stored(true, GROWTH_THRESHOLD);
        assert_eq!(size.max_bytes(), None);
    }
}
