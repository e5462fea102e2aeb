//! The meter of one tenant: its cost in the current interval, its hot keys and its slow requests.

use std::{
    cell::Cell,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use kvfleet_api::activity::{Cost, SlowRequest, TenantActivity};

use super::{
    hot_keys::HotKeys,
    key::{KeyAccess, cut},
    slow_log::{SlowEntry, SlowLog, SlowSample},
    tally::Tally,
};
use crate::{locked::Locked, runtime::latency::LatencyCounts};

/// The memory of all tenants' hot keys, and that of their slow requests. Each metered tenant has an equal share.
const SHARED_BYTES: usize = 2 << 20;
/// This many keys of a span are all counted, so that a quiet tenant gets exact counts.
const EXACT_KEYS: u32 = 256;
/// One in this many further keys is counted.
const SAMPLE_INTERVAL: u32 = 16;

thread_local! {
    /// The state of a xorshift generator. A counter could miss a key that a client requests in a fixed cycle.
    static RNG: Cell<u32> = const { Cell::new(0x9e37_79b9) };
}

pub struct TenantMeter {
    /// The number of meters on this member.
    meters: Arc<AtomicUsize>,
    /// Set once the current span has had [`EXACT_KEYS`].
    is_sampling: AtomicBool,
    interval: Locked<Interval>,
    hot_keys: Locked<HotKeys>,
    slow_log: Locked<SlowLog>,
}

#[derive(Clone, Default)]
struct Interval {
    tally: Tally,
    latency: LatencyCounts,
}

/// A tenant's activity in one or more intervals.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    pub cost: Cost,
    pub latency: LatencyCounts,
    pub hottest_key_requests: u64,
}

impl TenantMeter {
    pub(super) fn new(meters: Arc<AtomicUsize>) -> Self {
        TenantMeter {
            meters,
            is_sampling: AtomicBool::new(false),
            interval: Locked::default(),
            hot_keys: Locked::default(),
            slow_log: Locked::default(),
        }
    }

    /// Adds to the tenant's cost. `latency` is that of each of the tally's requests, unless their clients chose to wait.
    pub fn record(&self, tally: Tally, latency: Option<Duration>) {
        let mut interval = self.interval.lock();
        interval.tally += tally;
        if let Some(latency) = latency {
            interval.latency.record_many(latency, tally.requests);
        }
    }

    /// Counts a request towards the hot keys. `key` is called only if the request is sampled.
    pub fn count_key<K: AsRef<str>>(&self, key: impl FnOnce() -> Option<(K, KeyAccess)>) {
        let weight = if self.is_sampling.load(Relaxed) { SAMPLE_INTERVAL } else { 1 };
        if weight > 1 && !next_random().is_multiple_of(SAMPLE_INTERVAL) {
            return;
        }
        let Some((key, access)) = key() else { return };

        let mut hot_keys = self.hot_keys.lock();
        hot_keys.add(cut(key.as_ref()), access, weight, self.share_bytes());
        if weight == 1 && hot_keys.requests_in_current_span() >= EXACT_KEYS {
            self.is_sampling.store(true, Relaxed);
        }
    }

    /// Logs a slow request of the tenant with this uid, which has ended at `time_ms`.
    pub fn record_slow(&self, uid: &str, caller: &str, sample: SlowSample<'_>, time_ms: u64) {
        let entry = SlowEntry::new(sample, caller, time_ms);
        self.slow_log.lock().add(uid, entry, self.share_bytes());
    }

    /// Returns all slow requests of the tenant with this uid, newest first.
    pub fn slow_requests(&self, uid: &str) -> Vec<SlowRequest> {
        self.slow_log.lock().requests(uid)
    }

    pub fn clear_slow_requests(&self) {
        self.slow_log.lock().clear();
    }

    /// Fills in all hot keys, and the number of requests with a key.
    pub fn read_hot_keys(&self, activity: &mut TenantActivity) {
        let hot_keys = self.hot_keys.lock();
        activity.keyed_requests = hot_keys.requests();
        activity.hot_keys = hot_keys.keys();
    }

    /// Returns the activity of the current interval, if there was any.
    pub(super) fn read_interval(&self) -> Option<Reading> {
        let interval = self.interval.lock().clone();
        self.to_reading(interval)
    }

    /// Like [`TenantMeter::read_interval`], and starts the next interval. Frees the memory beyond the tenant's current share.
    pub(super) fn end_interval(&self) -> Option<Reading> {
        let interval = std::mem::take(&mut *self.interval.lock());
        let reading = self.to_reading(interval);

        self.hot_keys.lock().begin_interval(self.share_bytes());
        self.slow_log.lock().shrink(self.share_bytes());
        reading
    }

    /// Forgets the older half of the hot keys' counts.
    pub(super) fn end_span(&self) {
        let mut hot_keys = self.hot_keys.lock();
        hot_keys.begin_span();
        self.is_sampling.store(false, Relaxed);
    }

    /// Whether the meter has a cost that was not collected, hot keys or slow requests.
    pub(super) fn has_data(&self) -> bool {
        self.interval.lock().tally != Tally::default() || self.hot_keys.lock().requests() > 0 || !self.slow_log.lock().is_empty()
    }

    fn to_reading(&self, interval: Interval) -> Option<Reading> {
        let Interval { tally, latency } = interval;
        (tally != Tally::default()).then(|| Reading {
            cost: tally.to_cost(),
            latency,
            // The samples may overestimate it.
            hottest_key_requests: self.hot_keys.lock().hottest_in_interval().min(tally.requests),
        })
    }

    fn share_bytes(&self) -> usize {
        SHARED_BYTES / self.meters.load(Relaxed).max(1)
    }
}

impl Reading {
    /// Adds a later interval. Its hottest key may be another one, so the sum is an upper bound.
    pub fn merge(&mut self, other: &Reading) {
        self.cost += other.cost;
        self.latency.merge(&other.latency);
        self.hottest_key_requests += other.hottest_key_requests;
    }
}

fn next_random() -> u32 {
    let mut state = RNG.get();
    state ^= state << 13;
    state ^= state >> 17;
    state ^= state << 5;
    RNG.set(state);
    state
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_estimate_a_key_that_is_requested_in_a_fixed_cycle() {
        let meter = TenantMeter::new(Arc::default());
        for number in 0..160_000 {
            let key = if number % 16 == 3 { "hot" } else { "hotter" };
            meter.count_key(|| Some((key, KeyAccess::Read)));
        }

        let mut activity = TenantActivity::default();
        meter.read_hot_keys(&mut activity);
        assert!(activity.keyed_requests.abs_diff(160_000) < 8_000, "{activity:?}");
        assert_eq!(activity.hot_keys[1].key, "hot");
        assert!(activity.hot_keys[1].reads.abs_diff(10_000) < 2_000, "{activity:?}");
    }
}
