//! The results of all systems for one workload, and kvfleet's ratios to them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{cluster::System, workload::RunStats};

/// Results of all systems for one workload. A rate or ratio of 0 means that the system was not measured.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Comparison {
    /// Requests per second.
    pub kvfleet: f64,
    /// Requests per second.
    pub etcd: f64,
    /// kvfleet's rate divided by etcd's.
    pub ratio: f64,
    /// kvfleet's 99th percentile divided by etcd's. Lower is better.
    pub p99_ratio: f64,
    /// kvfleet's rate divided by Redis's.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub of_redis: Option<f64>,
    /// kvfleet's rate divided by the bare handler's.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub of_bare: Option<f64>,
    /// Medians, by system.
    pub stats: BTreeMap<String, RunStats>,
    /// Rate of each round, by system.
    pub rounds: BTreeMap<String, Vec<f64>>,
}

impl Comparison {
    pub fn from_runs<'a>(runs: impl Iterator<Item = (System, &'a [RunStats])>) -> Comparison {
        let mut comparison = Comparison::default();
        for (system, runs) in runs {
            let name = system.name().to_owned();
            comparison.stats.insert(name.clone(), RunStats::median(runs));
            comparison.rounds.insert(name, runs.iter().map(|run| run.rate).collect());
        }
        let rate = |system| comparison.stats(system).map_or(0.0, |stats| stats.rate);
        Comparison {
            kvfleet: rate(System::Kvfleet),
            etcd: rate(System::Etcd),
            ratio: comparison.ratio_over(System::Etcd, |stats| stats.rate).unwrap_or_default(),
            p99_ratio: comparison.ratio_over(System::Etcd, |stats| stats.p99_ms).unwrap_or_default(),
            of_redis: comparison.ratio_over(System::Redis, |stats| stats.rate),
            of_bare: comparison.ratio_over(System::Bare, |stats| stats.rate),
            ..comparison
        }
    }

    pub(super) fn stats(&self, system: System) -> Option<&RunStats> {
        self.stats.get(system.name())
    }

    /// Returns kvfleet's median of `metric` divided by that of `peer`, or `None` unless both were measured.
    pub(super) fn ratio_over(&self, peer: System, metric: fn(&RunStats) -> f64) -> Option<f64> {
        Some(metric(self.stats(System::Kvfleet)?) / metric(self.stats(peer)?)).filter(|ratio| ratio.is_finite())
    }

    /// Returns the lowest and the highest ratio of kvfleet's rate to that of `peer` within one round.
    pub(super) fn range_over(&self, peer: System) -> Option<(f64, f64)> {
        let rounds = self.rounds.get(System::Kvfleet.name())?.iter().zip(self.rounds.get(peer.name())?);
        let ratios = rounds.map(|(kvfleet, peer)| kvfleet / peer);
        ratios.clone().reduce(f64::min).zip(ratios.reduce(f64::max))
    }
}
