//! Latencies, counted in buckets: none is off by more than a hundredth of itself.

use std::time::Duration;

use hdrhistogram::Histogram;

/// Nanoseconds up to an hour.
const MAX_LATENCY_NS: u64 = 3_600_000_000_000;

/// Counted latencies.
#[derive(Clone)]
pub struct Latencies(Histogram<u32>);

impl Default for Latencies {
    fn default() -> Self {
        Latencies(Histogram::new_with_bounds(1, MAX_LATENCY_NS, 2).expect("bounds that are apart"))
    }
}

impl Latencies {
    /// Counts one.
    pub fn record(&mut self, latency: Duration) {
        self.0.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Adds what another has counted.
    pub fn merge(&mut self, other: &Latencies) {
        self.0.add(&other.0).expect("all have the same bounds");
    }

    /// Milliseconds that this share (0 to 1) of all did not exceed; 0 when none was counted.
    pub fn quantile_ms(&self, quantile: f64) -> f64 {
        self.0.value_at_quantile(quantile) as f64 / 1e6
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_quantiles_are_within_one_percent() {
        let (mut first, mut second) = (Latencies::default(), Latencies::default());
        for ms in 1..=500 {
            first.record(Duration::from_millis(ms));
            second.record(Duration::from_millis(500 + ms));
        }
        first.merge(&second);
        for (quantile, ms) in [(0.5, 500.0), (0.99, 990.0), (1.0, 1000.0)] {
            let actual = first.quantile_ms(quantile);
            assert!(actual >= ms && actual <= ms * 1.01, "{quantile}: {actual}");
        }
        assert!(Latencies::default().quantile_ms(0.5).abs() < f64::EPSILON);
    }
}
