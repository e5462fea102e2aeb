//! Request counters with their latency histogram, and the rates between two readings of them.

use std::{collections::BTreeMap, time::Duration};

use serde::Serialize;

/// The class of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Ok,
    ClientError,
    Throttled,
    ServerError,
}

/// Requests as totals since a start, or per second.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Traffic {
    requests: BTreeMap<Outcome, f64>,
    /// Cumulative counts by the bits of their upper bound. Positive floats have the order of their bits.
    buckets: BTreeMap<u64, f64>,
}

/// The requests between two scrapes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Rates {
    /// All requests, including those below.
    pub requests_per_second: f64,
    /// Responses with a status of 500 or above.
    pub errors_per_second: f64,
    /// Responses with status 429.
    pub throttled_per_second: f64,
    /// Other responses with a status of 400 or above, such as a missing key.
    pub client_errors_per_second: f64,
    /// Estimated from the histogram. `None` without requests.
    pub p50_seconds: Option<f64>,
    /// At most the highest finite bound of the histogram.
    pub p99_seconds: Option<f64>,
}

impl Traffic {
    pub fn add_requests(&mut self, outcome: Outcome, count: f64) {
        *self.requests.entry(outcome).or_default() += count;
    }

    /// `bound` is the label `le`.
    pub fn add_bucket(&mut self, bound: &str, count: f64) {
        if let Some(bound) = bound.parse::<f64>().ok().filter(|bound| *bound > 0.0) {
            *self.buckets.entry(bound.to_bits()).or_default() += count;
        }
    }

    /// Returns the increase per second. If a counter has fallen, all have restarted from 0.
    pub fn per_second_since(&self, earlier: Option<&Traffic>, elapsed: Duration) -> Traffic {
        let zero = Traffic::default();
        let continues = |earlier: &&Traffic| !has_fallen(&earlier.requests, &self.requests) && !has_fallen(&earlier.buckets, &self.buckets);
        let earlier = earlier.filter(continues).unwrap_or(&zero);
        let seconds = elapsed.as_secs_f64().max(0.001);
        Traffic {
            requests: increase(&earlier.requests, &self.requests, seconds),
            buckets: increase(&earlier.buckets, &self.buckets, seconds),
        }
    }

    /// Adds the traffic of another member, whose histogram has the same bounds.
    pub fn add(&mut self, other: &Traffic) {
        for (outcome, count) in &other.requests {
            self.add_requests(*outcome, *count);
        }
        for (bound, count) in &other.buckets {
            *self.buckets.entry(*bound).or_default() += count;
        }
    }

    /// Summarises values per second.
    pub fn rates(&self) -> Rates {
        let of = |outcome| self.requests.get(&outcome).copied().unwrap_or_default();
        Rates {
            // An empty `sum` is negative zero.
            requests_per_second: self.requests.values().fold(0.0, |sum, rate| sum + rate),
            errors_per_second: of(Outcome::ServerError),
            throttled_per_second: of(Outcome::Throttled),
            client_errors_per_second: of(Outcome::ClientError),
            p50_seconds: self.quantile(0.5),
            p99_seconds: self.quantile(0.99),
        }
    }

    /// Interpolates within a bucket, as `histogram_quantile` of Prometheus does.
    fn quantile(&self, quantile: f64) -> Option<f64> {
        let rank = quantile * self.buckets.values().next_back().filter(|total| **total > 0.0)?;
        let mut lower = 0.0;
        let mut below = 0.0;
        for (bound, count) in self.buckets.iter().map(|(bits, count)| (f64::from_bits(*bits), *count)) {
            if bound.is_infinite() {
                break;
            }
            if count >= rank {
                return Some(lower + (bound - lower) * (rank - below) / (count - below));
            }
            lower = bound;
            below = count;
        }
        Some(lower)
    }
}

fn has_fallen<K: Ord>(earlier: &BTreeMap<K, f64>, later: &BTreeMap<K, f64>) -> bool {
    earlier
        .iter()
        .any(|(key, count)| later.get(key).copied().unwrap_or_default() < *count)
}

fn increase<K: Ord + Copy>(earlier: &BTreeMap<K, f64>, later: &BTreeMap<K, f64>, seconds: f64) -> BTreeMap<K, f64> {
    let rate = |(key, count): (&K, &f64)| (*key, (count - earlier.get(key).copied().unwrap_or_default()) / seconds);
    later.iter().map(rate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traffic(ok: f64, buckets: [f64; 3]) -> Traffic {
        let mut traffic = Traffic::default();
        traffic.add_requests(Outcome::Ok, ok);
        for (bound, count) in ["1", "2", "+Inf"].into_iter().zip(buckets) {
            traffic.add_bucket(bound, count);
        }
        traffic
    }

    fn rates(earlier: &Traffic, later: &Traffic) -> Rates {
        later.per_second_since(Some(earlier), Duration::from_secs(2)).rates()
    }

    #[test]
    fn quantiles_describe_only_the_interval() {
        let rates = rates(&traffic(900.0, [900.0; 3]), &traffic(1_000.0, [900.0, 1_000.0, 1_000.0]));
        assert_eq!(
            (rates.requests_per_second, rates.p50_seconds, rates.p99_seconds),
            (50.0, Some(1.5), Some(1.99))
        );
    }

    #[test]
    fn fallen_counter_has_restarted_from_zero() {
        let rates = rates(&traffic(900.0, [900.0; 3]), &traffic(10.0, [0.0, 0.0, 10.0]));
        assert_eq!((rates.requests_per_second, rates.p99_seconds), (5.0, Some(2.0)));
    }

    #[test]
    fn idle_interval_has_no_latency() {
        let same = traffic(9.0, [9.0; 3]);
        assert_eq!(rates(&same, &same), Rates::default());
    }
}
