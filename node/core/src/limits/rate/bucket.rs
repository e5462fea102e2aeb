//! A token bucket that uses the generic cell rate algorithm (ITU-T I.371).
//!
//! The state is the time at which the bucket is full again. Each request advances that time by its cost, and is rejected if this would move
//! it too far into the future. The bucket thus refills without a timer and needs only one atomic. All times are nanoseconds since the
//! member started.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub(super) const SECOND: u64 = 1_000_000_000;

#[derive(Debug, Default)]
pub(super) struct Bucket {
    /// The time at which all debt is paid off.
    full_at: AtomicU64,
    /// Units per second; 0 disables the bucket.
    rate: AtomicU64,
}

impl Bucket {
    /// Sets the rate. Existing debt is preserved in units rather than in time, but is capped at `capacity`, so a limit change never delays
    /// a request for longer than a full refill.
    pub(super) fn configure(&self, now: u64, rate: u64, capacity: u64) {
        let old_rate = self.rate.load(Relaxed);
        if old_rate == rate || self.rate.compare_exchange(old_rate, rate, Relaxed, Relaxed).is_err() {
            return;
        }
        let rescaled = |full_at: u64| {
            let debt = u128::from(full_at.saturating_sub(now)) * u128::from(old_rate) / u128::from(rate.max(1));
            Some(now.saturating_add(u64::try_from(debt).unwrap_or(u64::MAX).min(capacity)))
        };
        let _ = self.full_at.try_update(Relaxed, Relaxed, rescaled);
    }

    /// Grants as many of `count` units as fit into `capacity`, at `cost` each, and returns their number.
    pub(super) fn acquire(&self, now: u64, cost: u64, capacity: u64, count: u64) -> u64 {
        let mut granted = 0;
        let update = |full_at: u64| {
            let start = full_at.max(now);
            granted = (capacity.saturating_sub(start - now) / cost.max(1)).min(count);
            (granted > 0).then(|| start.saturating_add(granted.saturating_mul(cost)))
        };
        match self.full_at.try_update(Relaxed, Relaxed, update) {
            Ok(_) => granted,
            Err(_) => 0,
        }
    }

    /// Counts units that were already consumed, even if they exceed the capacity.
    pub(super) fn charge(&self, now: u64, units: u64) {
        let rate = self.rate.load(Relaxed);
        if rate == 0 || units == 0 {
            return;
        }
        let cost = u64::try_from(u128::from(units) * u128::from(SECOND) / u128::from(rate)).unwrap_or(u64::MAX);
        let _ = self
            .full_at
            .try_update(Relaxed, Relaxed, |full_at| Some(full_at.max(now).saturating_add(cost)));
    }

    /// Raises the debt to match a higher count on another member.
    pub(super) fn raise_to(&self, to: u64) {
        self.full_at.fetch_max(to, Relaxed);
    }

    /// Returns the time until the bucket is full.
    pub(super) fn debt(&self, now: u64) -> u64 {
        self.full_at.load(Relaxed).saturating_sub(now)
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.rate.load(Relaxed) != 0
    }
}
