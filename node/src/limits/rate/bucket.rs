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
    spent: AtomicU64,
    /// Units per second by which that was counted; 0: nothing is counted.
    rate: AtomicU64,
}

impl Bucket {
    /// From now on these are the rate, and the room in time. What is owed stays owed, in units and not in time; but no request waits longer than
    /// for an empty bucket to fill because a limit was changed.
    pub(super) fn settle(&self, now: u64, rate: u64, room: u64) {
        let known = self.rate.load(Relaxed);
        if known == rate || self.rate.compare_exchange(known, rate, Relaxed, Relaxed).is_err() {
            return;
        }
        let rescaled = |spent: u64| {
            let debt = u128::from(spent.saturating_sub(now)) * u128::from(known) / u128::from(rate.max(1));
            Some(now.saturating_add(u64::try_from(debt).unwrap_or(u64::MAX).min(room)))
        };
        let _ = self.spent.fetch_update(Relaxed, Relaxed, rescaled);
    }

    /// Sells as many as there is room for, of this price each.
    pub(super) fn take(&self, now: u64, price: u64, room: u64, wanted: u64) -> u64 {
        let mut sold = 0;
        let buy = |spent: u64| {
            let from = spent.max(now);
            sold = (room.saturating_sub(from - now) / price.max(1)).min(wanted);
            (sold > 0).then(|| from.saturating_add(sold.saturating_mul(price)))
        };
        match self.spent.fetch_update(Relaxed, Relaxed, buy) {
            Ok(_) => sold,
            Err(_) => 0,
        }
    }

    /// Counts what has been had already, whether or not there was room.
    pub(super) fn spend(&self, now: u64, units: u64) {
        let rate = self.rate.load(Relaxed);
        if rate == 0 || units == 0 {
            return;
        }
        let price = u64::try_from(u128::from(units) * u128::from(SECOND) / u128::from(rate)).unwrap_or(u64::MAX);
        let _ = self
            .spent
            .fetch_update(Relaxed, Relaxed, |spent| Some(spent.max(now).saturating_add(price)));
    }

    /// Is at least so far ahead: another member has counted more.
    pub(super) fn raise(&self, to: u64) {
        self.spent.fetch_max(to, Relaxed);
    }

    /// How far it is ahead.
    pub(super) fn debt(&self, now: u64) -> u64 {
        self.spent.load(Relaxed).saturating_sub(now)
    }

    /// Whether anything is counted.
    pub(super) fn counts(&self) -> bool {
        self.rate.load(Relaxed) != 0
    }
}
