//! The results of all systems for one workload, and the table of kvfleet's ratios to them, with the project's targets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    cluster::System,
    request::Operation,
    table::{self, Row},
    workload::RunStats,
};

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

const COLUMNS: [&str; 8] = [
    "load",
    "clients",
    "kvfleet over",
    "rate",
    "range of the rounds",
    "p99",
    "target",
    "result",
];

/// Returns the lowest ratio of kvfleet's rate to that of `peer` that meets the target, if there is one.
fn target(operation: Operation, clients: usize, peer: System) -> Option<f64> {
    match (operation, clients, peer) {
        (Operation::Puts, 1, System::Etcd) => Some(1.6),
        (Operation::Puts, 64, System::Etcd) => Some(3.0),
        (Operation::Puts, 64, System::Redis) => Some(1.0),
        (Operation::Puts, 256, System::Etcd) => Some(2.4),
        (Operation::Gets, 64, System::Etcd) => Some(3.5),
        _ => None,
    }
}

/// Renders one row for each load and each system that was measured beside kvfleet.
pub fn ratio_table<'a>(loads: impl Iterator<Item = (Operation, usize, &'a Comparison)>) -> String {
    let rows = loads.flat_map(|(operation, clients, comparison)| {
        [System::Etcd, System::Redis, System::Bare].map(|peer| ratio_row(operation, clients, comparison, peer))
    });
    table::render(&COLUMNS, rows.flatten())
}

fn ratio_row(operation: Operation, clients: usize, comparison: &Comparison, peer: System) -> Option<Row> {
    let target = target(operation, clients, peer);
    let failed = comparison.stats(System::Kvfleet)?.failed() + comparison.stats(peer)?.failed();
    let rate = comparison.ratio_over(peer, |stats| stats.rate).unwrap_or(f64::NAN);
    let p99 = comparison.ratio_over(peer, |stats| stats.p99_ms).unwrap_or(f64::NAN);
    let (lowest, highest) = comparison.range_over(peer)?;
    let result = match target {
        _ if failed > 0 || rate.is_nan() => format!("**invalid**: {failed} failed requests"),
        Some(target) if rate >= target => "met".to_owned(),
        Some(_) => "**missed**".to_owned(),
        None => String::new(),
    };
    Some(vec![
        operation.title().to_owned(),
        clients.to_string(),
        peer.name().to_owned(),
        format!("**{rate:.2}**"),
        format!("{lowest:.2} to {highest:.2}"),
        format!("{p99:.2}"),
        target.map_or_else(String::new, |target| target.to_string()),
        result,
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(rate: f64) -> RunStats {
        RunStats {
            rate,
            p99_ms: 1.0,
            ..RunStats::default()
        }
    }

    fn puts_of_64_clients(runs: &[(System, RunStats)]) -> String {
        let comparison = Comparison::from_runs(runs.iter().map(|(system, run)| (*system, std::slice::from_ref(run))));
        ratio_table([(Operation::Puts, 64, &comparison)].into_iter())
    }

    #[test]
    fn each_ratio_is_compared_with_its_own_target() {
        let runs = [
            (System::Kvfleet, run(300.0)),
            (System::Etcd, run(100.0)),
            (System::Redis, run(400.0)),
        ];
        let rows = "| put | 64 | etcd | **3.00** | 3.00 to 3.00 | 1.00 | 3 | met |\n\
                    | put | 64 | redis | **0.75** | 0.75 to 0.75 | 1.00 | 1 | **missed** |\n";
        let table = puts_of_64_clients(&runs);
        assert!(table.ends_with(&format!("---|\n{rows}")), "{table}");
    }

    #[test]
    fn failing_peer_does_not_make_a_target_met() {
        for rate in [0.0, 10.0] {
            let mut failing = run(rate);
            failing.errors.insert("unreplicated".to_owned(), 5);
            let table = puts_of_64_clients(&[(System::Kvfleet, run(300.0)), (System::Redis, failing)]);
            assert!(table.ends_with("| 1 | **invalid**: 5 failed requests |\n"), "{table}");
        }
    }

    #[test]
    fn single_system_has_no_ratios() {
        assert_eq!(puts_of_64_clients(&[(System::Kvfleet, run(300.0))]), "");
        assert_eq!(puts_of_64_clients(&[(System::Etcd, run(300.0))]), "");
    }
}
