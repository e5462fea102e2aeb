//! One bucket: how far a tenant has spent in advance. In: the time, prices. Out: whether there is room. Absent: what is bought, and whose it
//! is.
//!
//! The generic cell rate algorithm (ITU-T I.371): the bucket is a moment, up to which all has been spent. What is bought moves it on by its
//! price in time; when it lies too far ahead, nothing is sold. So a bucket fills by itself, costs no timer, and is one atomic number. All
//! times are nanoseconds since the member started.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub(super) const SECOND: u64 = 1_000_000_000;

#[derive(Debug, Default)]
pub(super) struct Bucket {
    /// Up to this moment all has been spent.
    full_at: AtomicU64,
    /// Units per second by which that was counted; 0: nothing is counted.
    rate: AtomicU64,
}

impl Bucket {
    /// From now on these are the rate, and the room in time. What is owed stays owed, in units and not in time; but no request waits longer than
    /// for an empty bucket to fill because a limit was changed.
    pub(super) fn configure(&self, now: u64, rate: u64, capacity: u64) {
        let old_rate = self.rate.load(Relaxed);
        if old_rate == rate || self.rate.compare_exchange(old_rate, rate, Relaxed, Relaxed).is_err() {
            return;
        }
        let rescaled = |full_at: u64| {
            let debt = u128::from(full_at.saturating_sub(now)) * u128::from(old_rate) / u128::from(rate.max(1));
            Some(now.saturating_add(u64::try_from(debt).unwrap_or(u64::MAX).min(capacity)))
        };
        let _ = self.full_at.fetch_update(Relaxed, Relaxed, rescaled);
    }

    /// Sells as many as there is room for, of this price each.
    pub(super) fn acquire(&self, now: u64, cost: u64, capacity: u64, count: u64) -> u64 {
        let mut granted = 0;
        let update = |full_at: u64| {
            let start = full_at.max(now);
            granted = (capacity.saturating_sub(start - now) / cost.max(1)).min(count);
            (granted > 0).then(|| start.saturating_add(granted.saturating_mul(cost)))
        };
        match self.full_at.fetch_update(Relaxed, Relaxed, update) {
            Ok(_) => granted,
            Err(_) => 0,
        }
    }

    /// Counts what has been had already, whether or not there was room.
    pub(super) fn charge(&self, now: u64, units: u64) {
        let rate = self.rate.load(Relaxed);
        if rate == 0 || units == 0 {
            return;
        }
        let cost = u64::try_from(u128::from(units) * u128::from(SECOND) / u128::from(rate)).unwrap_or(u64::MAX);
        let _ = self
            .full_at
            .fetch_update(Relaxed, Relaxed, |full_at| Some(full_at.max(now).saturating_add(cost)));
    }

    /// Is at least so far ahead: another member has counted more.
    pub(super) fn raise_to(&self, to: u64) {
        self.full_at.fetch_max(to, Relaxed);
    }

    /// How far it is ahead.
    pub(super) fn debt(&self, now: u64) -> u64 {
        self.full_at.load(Relaxed).saturating_sub(now)
    }

    /// Whether anything is counted.
    pub(super) fn is_enabled(&self) -> bool {
        self.rate.load(Relaxed) != 0
    }
}
