//! Latency histogram with a relative error of at most 1%.

use std::time::Duration;

use hdrhistogram::Histogram;

/// One hour.
const MAX_LATENCY_NS: u64 = 3_600_000_000_000;

#[derive(Clone)]
pub struct Latencies(Histogram<u32>);

impl Default for Latencies {
    fn default() -> Self {
        Latencies(Histogram::new_with_bounds(1, MAX_LATENCY_NS, 2).expect("the bounds are valid"))
    }
}

impl Latencies {
    pub fn record(&mut self, latency: Duration) {
        self.0.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    pub fn merge(&mut self, other: &Latencies) {
        self.0.add(&other.0).expect("all histograms have the same bounds");
    }

    /// Returns the latency at `quantile` (0 to 1) in milliseconds, or 0 if the histogram is empty.
    pub fn quantile_ms(&self, quantile: f64) -> f64 {
        self.0.value_at_quantile(quantile) as f64 / 1e6
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_quantiles_are_within_one_percent() {
        let mut first = Latencies::default();
        let mut second = Latencies::default();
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
