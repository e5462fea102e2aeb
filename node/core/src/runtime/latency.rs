//! A lock-free histogram of durations, with estimates of quantiles.
//!
//! Each power of two is divided into four buckets, from 62.5 µs to 32.8 s. For example, the buckets above 1 ms end at 1.25, 1.5, 1.75 and
//! 2 ms. Within that range, an estimate is off by at most a quarter. A histogram takes 648 bytes.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use kvfleet_api::activity::Latency;

/// The width of the narrowest buckets: 1/64 ms, so that every bound of the exported histograms is also a bound here.
const UNIT_NANOS: u64 = 15_625;
const BUCKETS: usize = 80;

/// Durations that any thread can record.
#[derive(Debug)]
pub struct LatencyHistogram {
    buckets: [AtomicU64; BUCKETS],
    sum_us: AtomicU64,
}

impl Default for LatencyHistogram {
    fn default() -> Self {
        LatencyHistogram {
            buckets: [const { AtomicU64::new(0) }; BUCKETS],
            sum_us: AtomicU64::new(0),
        }
    }
}

impl LatencyHistogram {
    pub fn record(&self, elapsed: Duration) {
        self.record_many(elapsed, 1);
    }

    /// Records `count` samples of the same duration.
    pub fn record_many(&self, elapsed: Duration, count: u64) {
        if let Some(bucket) = self.buckets.get(bucket_of(elapsed)) {
            bucket.fetch_add(count, Relaxed);
        }
        self.sum_us.fetch_add(micros(elapsed).saturating_mul(count), Relaxed);
    }

    /// Returns everything recorded so far.
    pub fn counts(&self) -> LatencyCounts {
        LatencyCounts {
            buckets: self.buckets.each_ref().map(|bucket| bucket.load(Relaxed)),
            sum_us: self.sum_us.load(Relaxed),
        }
    }
}

/// The contents of a [`LatencyHistogram`], or a histogram with a single owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LatencyCounts {
    buckets: [u64; BUCKETS],
    sum_us: u64,
}

impl Default for LatencyCounts {
    fn default() -> Self {
        LatencyCounts {
            buckets: [0; BUCKETS],
            sum_us: 0,
        }
    }
}

impl LatencyCounts {
    /// Records `count` samples of the same duration.
    pub fn record_many(&mut self, elapsed: Duration, count: u64) {
        if let Some(bucket) = self.buckets.get_mut(bucket_of(elapsed)) {
            *bucket = bucket.saturating_add(count);
        }
        self.sum_us = self.sum_us.saturating_add(micros(elapsed).saturating_mul(count));
    }

    /// Adds the samples of `other`.
    pub fn merge(&mut self, other: &LatencyCounts) {
        for (bucket, added) in self.buckets.iter_mut().zip(other.buckets) {
            *bucket = bucket.saturating_add(added);
        }
        self.sum_us = self.sum_us.saturating_add(other.sum_us);
    }

    /// Returns the samples that were recorded after `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &LatencyCounts) -> LatencyCounts {
        let mut counts = self.clone();
        for (bucket, before) in counts.buckets.iter_mut().zip(earlier.buckets) {
            *bucket = bucket.saturating_sub(before);
        }
        counts.sum_us = counts.sum_us.saturating_sub(earlier.sum_us);
        counts
    }

    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    pub fn sum(&self) -> Duration {
        Duration::from_micros(self.sum_us)
    }

    /// Returns the number of samples up to `bound`. It is exact if `bound` is the end of a bucket.
    pub fn count_up_to(&self, bound: Duration) -> u64 {
        self.buckets.iter().take(bucket_of(bound) + 1).sum()
    }

    /// Estimates the duration that `percent` of the samples do not exceed, in microseconds. Returns 0 without samples.
    pub fn percentile_us(&self, percent: u64) -> u64 {
        let mut rank = self.count().saturating_mul(percent).div_ceil(100).max(1);
        for (index, count) in self.buckets.into_iter().enumerate() {
            if rank <= count {
                // Assume that the bucket's samples are evenly spread.
                let start = start_nanos(index);
                let width = start_nanos(index + 1) - start;
                let offset = width as f64 * (rank as f64 - 0.5) / count as f64;
                return (start + offset as u64).div_ceil(1_000);
            }
            rank -= count;
        }
        0
    }

    pub fn summary(&self) -> Latency {
        let mut latency = Latency::default();
        latency.count = self.count();
        latency.p50_us = self.percentile_us(50);
        latency.p99_us = self.percentile_us(99);
        latency
    }
}

/// Converts to whole microseconds, saturating.
pub fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// A bucket includes its end. The last one also takes all longer durations.
fn bucket_of(elapsed: Duration) -> usize {
    let nanos = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
    let units = nanos.saturating_sub(1) / UNIT_NANOS;
    // The highest three bits select the bucket.
    let shift = (units | 4).ilog2() - 2;
    (4 * shift as usize + (units >> shift) as usize).min(BUCKETS - 1)
}

fn start_nanos(bucket: usize) -> u64 {
    let shift = (bucket / 4).saturating_sub(1);
    (((bucket - 4 * shift) as u64) << shift) * UNIT_NANOS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_adjacent_and_include_their_end() {
        for bucket in 0..BUCKETS {
            assert_eq!(bucket_of(Duration::from_nanos(start_nanos(bucket) + 1)), bucket);
            assert_eq!(bucket_of(Duration::from_nanos(start_nanos(bucket + 1))), bucket);
        }
        assert_eq!([Duration::ZERO, Duration::MAX].map(bucket_of), [0, BUCKETS - 1]);
    }

    #[test]
    fn percentiles_are_within_a_quarter() {
        for fast_us in [70, 999, 1_001, 40_000, 250_000] {
            let histogram = LatencyHistogram::default();
            histogram.record_many(Duration::from_micros(fast_us), 98);
            histogram.record_many(Duration::from_micros(100 * fast_us), 2);

            let summary = histogram.counts().summary();
            assert_eq!(summary.count, 100);
            assert!(summary.p50_us.abs_diff(fast_us) <= fast_us / 4, "{summary:?}");
            assert!(summary.p99_us.abs_diff(100 * fast_us) <= 25 * fast_us, "{summary:?}");
        }
    }

    #[test]
    fn difference_has_only_the_later_samples() {
        let histogram = LatencyHistogram::default();
        histogram.record(Duration::from_secs(1));
        let earlier = histogram.counts();
        assert_eq!(earlier.since(&earlier).summary(), Latency::default());

        histogram.record(Duration::from_millis(2));
        let mut later = LatencyCounts::default();
        later.record_many(Duration::from_millis(2), 1);
        assert_eq!(histogram.counts().since(&earlier), later);

        later.merge(&earlier);
        assert_eq!(histogram.counts(), later);
    }
}
