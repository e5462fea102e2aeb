//! The table of kvfleet's ratios to the other systems, with the project's targets.

use std::fmt::Write;

use super::comparison::Comparison;
use crate::{cluster::System, request::Operation};

const HEADER: &str = "### Ratios and targets\n\n\
                      | load | clients | kvfleet over | rate | range of the rounds | p99 | target | result |\n\
                      |---|---|---|---|---|---|---|---|\n";

/// Returns the lowest ratio of kvfleet's rate to that of `peer` that meets the target, if there is one.
fn target(operation: Operation, clients: usize, peer: System) -> Option<f64> {
    match (operation, clients, peer) {
        (Operation::Puts, 1, System::Etcd) => Some(1.5),
        (Operation::Puts, 64 | 256, System::Etcd) => Some(3.0),
        (Operation::Puts, 64 | 256, System::Redis) => Some(1.2),
        (Operation::Gets, 64 | 256, System::Etcd) => Some(4.0),
        (Operation::Any, 64 | 256, System::Bare) => Some(0.85),
        _ => None,
    }
}

/// Renders one row for each load and each system that was measured beside kvfleet. Returns `None` if there are none.
pub fn table<'a>(loads: impl Iterator<Item = (Operation, usize, &'a Comparison)>) -> Option<String> {
    let mut rows = String::new();
    for (operation, clients, comparison) in loads {
        for peer in [System::Etcd, System::Redis, System::Bare] {
            if let Some(cells) = cells(comparison, peer, target(operation, clients, peer)) {
                let _ = writeln!(rows, "| {} | {clients} | {} | {cells} |", operation.title(), peer.name());
            }
        }
    }
    (!rows.is_empty()).then(|| format!("{HEADER}{rows}"))
}

fn cells(comparison: &Comparison, peer: System, target: Option<f64>) -> Option<String> {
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
    let target = target.map_or_else(String::new, |target| target.to_string());
    Some(format!(
        "**{rate:.2}** | {lowest:.2} to {highest:.2} | {p99:.2} | {target} | {result}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::RunStats;

    fn run(rate: f64) -> RunStats {
        RunStats {
            rate,
            p99_ms: 1.0,
            ..RunStats::default()
        }
    }

    fn puts_of_64_clients(runs: &[(System, RunStats)]) -> Option<String> {
        let comparison = Comparison::from_runs(runs.iter().map(|(system, run)| (*system, std::slice::from_ref(run))));
        table([(Operation::Puts, 64, &comparison)].into_iter())
    }

    #[test]
    fn each_ratio_is_compared_with_its_own_target() {
        let runs = [
            (System::Kvfleet, run(300.0)),
            (System::Etcd, run(100.0)),
            (System::Redis, run(300.0)),
        ];
        let rows = "| put | 64 | etcd | **3.00** | 3.00 to 3.00 | 1.00 | 3 | met |\n\
                    | put | 64 | redis | **1.00** | 1.00 to 1.00 | 1.00 | 1.2 | **missed** |\n";
        assert_eq!(puts_of_64_clients(&runs), Some(format!("{HEADER}{rows}")));
    }

    #[test]
    fn failing_peer_does_not_make_a_target_met() {
        for rate in [0.0, 10.0] {
            let mut failing = run(rate);
            failing.errors.insert("unreplicated".to_owned(), 5);
            let table = puts_of_64_clients(&[(System::Kvfleet, run(300.0)), (System::Redis, failing)]).unwrap();
            assert!(table.ends_with("| 1.2 | **invalid**: 5 failed requests |\n"), "{table}");
        }
    }

    #[test]
    fn single_system_has_no_ratios() {
        assert_eq!(puts_of_64_clients(&[(System::Kvfleet, run(300.0))]), None);
        assert_eq!(puts_of_64_clients(&[(System::Etcd, run(300.0))]), None);
    }
}
