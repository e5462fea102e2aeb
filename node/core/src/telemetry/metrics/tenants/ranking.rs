//! Selects the busiest tenants by their recent requests, in bounded memory.
//!
//! A tenant's load is its request count with exponential decay. Tenants that are not selected are counted with the Misra-Gries algorithm,
//! which keeps every tenant that sends more than one in `MAX_CANDIDATES` of their requests.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

const MAX_CANDIDATES: usize = 1_024;
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// The share of a load that remains after one second. A steady load is about four times the requests per second.
const DECAY: f64 = 0.8;
/// A candidate replaces a tenant if it has this multiple of its load plus [`REPLACE_MARGIN`], so that similar tenants do not alternate.
const REPLACE_FACTOR: f64 = 1.5;
const REPLACE_MARGIN: f64 = 12.0;
/// A tenant without a request for this long is replaced by any candidate.
const REPLACE_IDLE: Duration = Duration::from_secs(60);
/// A tenant without a request for this long is dropped, so that a deleted tenant does not stay selected.
const DROP_IDLE: Duration = Duration::from_secs(15 * 60);
/// A candidate below this load is forgotten.
const MIN_LOAD: f64 = 0.1;

/// The busiest tenants, each with a value that is created when the tenant is selected.
#[derive(Debug)]
pub(super) struct Ranking<T> {
    limit: usize,
    selected: HashMap<Arc<str>, Selected<T>>,
    /// The loads of other tenants.
    candidates: HashMap<Arc<str>, f64>,
    updated_at: Instant,
}

#[derive(Debug)]
struct Selected<T> {
    value: T,
    load: f64,
    active_at: Instant,
}

impl<T: Clone + Default> Ranking<T> {
    pub(super) fn new(limit: usize, now: Instant) -> Self {
        Ranking {
            limit,
            selected: HashMap::new(),
            candidates: HashMap::new(),
            updated_at: now,
        }
    }

    /// Counts a request, and returns the tenant's value if it is selected.
    pub(super) fn record(&mut self, tenant: &str, now: Instant) -> Option<T> {
        self.update(now);
        if self.selected.len() < self.limit && !self.selected.contains_key(tenant) {
            self.select(tenant.into(), now);
        }
        if let Some(selected) = self.selected.get_mut(tenant) {
            selected.load += 1.0;
            selected.active_at = now;
            return Some(selected.value.clone());
        }
        if let Some(load) = self.candidates.get_mut(tenant) {
            *load += 1.0;
        } else if self.candidates.len() < MAX_CANDIDATES {
            self.candidates.insert(tenant.into(), 1.0);
        } else {
            // Earlier requests added what this subtracts, so the amortized cost per request is constant.
            self.reduce_candidates(|load| load - 1.0);
        }
        None
    }

    /// Returns the selected tenants, in no particular order.
    pub(super) fn busiest(&mut self, now: Instant) -> Vec<(Arc<str>, T)> {
        self.update(now);
        let selected = self.selected.iter();
        selected.map(|(name, tenant)| (Arc::clone(name), tenant.value.clone())).collect()
    }

    /// Decays the loads and revises the selection, at most once per [`UPDATE_INTERVAL`].
    fn update(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.updated_at);
        if elapsed < UPDATE_INTERVAL {
            return;
        }
        self.updated_at = now;
        let decay = DECAY.powf(elapsed.as_secs_f64());
        self.reduce_candidates(|load| load * decay);
        self.selected.retain(|_, tenant| {
            tenant.load *= decay;
            now.saturating_duration_since(tenant.active_at) < DROP_IDLE
        });
        if !self.candidates.is_empty() {
            self.replace_least_busy(now);
        }
    }

    fn replace_least_busy(&mut self, now: Instant) {
        let load_to_replace = |tenant: &Selected<T>| {
            if now.saturating_duration_since(tenant.active_at) < REPLACE_IDLE {
                tenant.load * REPLACE_FACTOR + REPLACE_MARGIN
            } else {
                0.0
            }
        };
        let selected = self.selected.iter();
        let mut thresholds: Vec<_> = selected.map(|(name, tenant)| (Arc::clone(name), load_to_replace(tenant))).collect();
        thresholds.sort_unstable_by(|(_, one), (_, other)| one.total_cmp(other));
        let lowest = thresholds.first().map_or(0.0, |(_, threshold)| *threshold);
        let contenders = self.candidates.iter().filter(|(_, load)| **load > lowest);
        let mut contenders: Vec<_> = contenders.map(|(name, load)| (Arc::clone(name), *load)).collect();
        contenders.sort_unstable_by(|(_, one), (_, other)| other.total_cmp(one));
        for ((contender, load), (tenant, threshold)) in contenders.into_iter().zip(thresholds) {
            if load > threshold {
                self.selected.remove(&tenant);
                self.select(contender, now);
            }
        }
    }

    fn select(&mut self, tenant: Arc<str>, now: Instant) {
        let selected = Selected {
            value: T::default(),
            load: self.candidates.remove(&tenant).unwrap_or_default(),
            active_at: now,
        };
        self.selected.insert(tenant, selected);
    }

    fn reduce_candidates(&mut self, reduce: impl Fn(f64) -> f64) {
        self.candidates.retain(|_, load| {
            *load = reduce(*load);
            *load >= MIN_LOAD
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Traffic {
        ranking: Ranking<()>,
        now: Instant,
    }

    impl Traffic {
        fn new(limit: usize) -> Self {
            let now = Instant::now();
            let ranking = Ranking::new(limit, now);
            Traffic { ranking, now }
        }

        /// Sends each tenant's requests per second for `seconds`, and returns the selected tenants.
        fn run(&mut self, seconds: u32, rates: &[(&str, u32)]) -> String {
            for _ in 0..seconds {
                for (tenant, rate) in rates {
                    (0..*rate).for_each(|_| self.ranking.record(tenant, self.now).unwrap_or_default());
                }
                self.now += Duration::from_secs(1);
            }
            let mut names: Vec<_> = self.ranking.busiest(self.now).into_iter().map(|(name, ())| name).collect();
            names.sort();
            names.join(" ")
        }
    }

    #[test]
    fn tenant_that_becomes_busy_replaces_the_least_busy_within_seconds() {
        let mut traffic = Traffic::new(2);
        assert_eq!(traffic.run(600, &[("a", 100), ("b", 50), ("late", 1)]), "a b");
        assert_eq!(traffic.run(5, &[("a", 100), ("b", 50), ("late", 150)]), "a late");
        assert_eq!(traffic.run(10, &[("b", 50), ("late", 150)]), "b late");
    }

    #[test]
    fn tenants_with_similar_load_do_not_alternate() {
        for rate in [1, 10, 200] {
            let mut traffic = Traffic::new(2);
            let mut rng = fastrand::Rng::with_seed(1);
            for second in 0..300 {
                let rates = ["a", "b", "c", "d"].map(|tenant| (tenant, rng.u32(rate..=2 * rate)));
                assert_eq!(traffic.run(1, &rates), "a b", "rate {rate}, second {second}");
            }
        }
    }

    #[test]
    fn idle_tenant_is_replaced_by_any_other_and_finally_dropped() {
        let mut traffic = Traffic::new(1);
        assert_eq!(traffic.run(1, &[("a", 1)]), "a");
        assert_eq!(traffic.run(50, &[("slow", 1)]), "a");
        assert_eq!(traffic.run(15, &[("slow", 1)]), "slow");
        assert_eq!(traffic.run(14 * 60, &[]), "slow");
        assert_eq!(traffic.run(2 * 60, &[]), "");
    }

    #[test]
    fn busy_tenant_is_found_among_more_tenants_than_are_tracked() {
        let mut traffic = Traffic::new(1);
        for index in 0..20 * MAX_CANDIDATES {
            traffic.ranking.record(&format!("t{index}"), traffic.now);
            if index > 2 * MAX_CANDIDATES && index % 100 == 0 {
                traffic.ranking.record("busy", traffic.now);
            }
            assert!(traffic.ranking.candidates.len() <= MAX_CANDIDATES);
        }
        assert_eq!(traffic.run(1, &[]), "busy");
    }
}
