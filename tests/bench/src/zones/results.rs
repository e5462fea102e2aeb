//! The results of `kvbench zones`: the medians of each load, and the ratios with their targets.

use std::collections::BTreeMap;

use super::{
    case::{Case, Interface},
    floor::Floor,
    subject::Sample,
};
use crate::{
    table::{self, Row},
    target::{
        self, Comparison,
        Target::{AtLeast, AtMost},
    },
    workload::median,
};

/// A load on one interface. Runs are measured and printed in this order, which keeps the variants next to each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Run {
    pub case: Case,
    pub interface: Interface,
    /// Index of the `kvnode` variant, and 0 for the other systems.
    pub variant: usize,
}

#[derive(Default)]
pub struct Results {
    /// Title of each variant. Empty if there is only one.
    pub variants: Vec<String>,
    /// One for each round, like the samples of a run.
    pub floors: Vec<Floor>,
    pub samples: BTreeMap<Run, Vec<Sample>>,
}

impl Results {
    pub fn title(&self, run: Run) -> String {
        let title = format!("{}: {}", run.interface.title(), run.case.title());
        match self.variants.get(run.variant) {
            Some(variant) if run.interface.is_kvfleet() => format!("{title} [{variant}]"),
            _ => title,
        }
    }

    pub fn render(&self) -> String {
        let round_trip = median(self.floors.iter().map(|floor| floor.round_trip_ms).collect());
        let flush = median(self.floors.iter().map(|floor| floor.flush_ms).collect());
        let write = round_trip + flush;
        let floors = format!(
            "Floor: {round_trip:.2} ms for a read (a round trip), and {write:.2} ms for a write (plus a flush of {flush:.2} ms).\n"
        );

        let columns = [
            "load",
            "per second",
            "p50, ms",
            "p99, ms",
            "p50 over the floor",
            "members' CPUs",
            "relay's CPUs",
        ];
        let medians = self.samples.iter().map(|(run, samples)| {
            let of = |metric: fn(&Sample) -> f64| median(samples.iter().map(metric).collect());
            let floor = if run.case.operation().is_write() { write } else { round_trip };
            vec![
                self.title(*run),
                format!("{:.0}", of(|sample| sample.rate)),
                format!("{:.2}", of(|sample| sample.p50_ms)),
                format!("{:.2}", of(|sample| sample.p99_ms)),
                format!("{:.2}", of(|sample| sample.p50_ms) / floor),
                format!("{:.2}", of(|sample| sample.members_cpu)),
                format!("{:.2}", of(|sample| sample.relay_cpu)),
            ]
        });

        let runs = self.samples.keys().filter(|run| run.interface.is_kvfleet());
        floors + &table::render(&columns, medians) + &target::table(runs.filter_map(|run| self.target_row(*run)))
    }

    /// Returns `None` if the run has no baseline, or if that was not measured.
    fn target_row(&self, run: Run) -> Option<Row> {
        let is_rate = run.case == Case::Puts;
        let values = |run: Run| -> Option<Vec<f64>> {
            let samples = self.samples.get(&run)?.iter();
            Some(samples.map(|sample| if is_rate { sample.rate } else { sample.p50_ms }).collect())
        };
        let round_trips = || self.floors.iter().map(|floor| floor.round_trip_ms).collect();
        let (baseline, baselines, target) = match run.case {
            Case::Gets => ("round trip", round_trips(), Some(AtMost(1.6))),
            Case::LeaderGets => ("round trip", round_trips(), Some(AtMost(0.4))),
            Case::GetsBesidePuts => ("round trip", round_trips(), None),
            Case::IdlePuts => return None,
            Case::PacedPuts => {
                let case = Case::IdlePuts;
                ("idle put", values(Run { case, ..run })?, Some(AtMost(1.25)))
            }
            Case::Puts => {
                let interface = Interface::Etcd;
                (
                    "etcd",
                    values(Run {
                        interface,
                        variant: 0,
                        ..run
                    })?,
                    Some(AtLeast(2.2)),
                )
            }
        };

        let comparison = Comparison {
            load: &self.title(run),
            baseline,
            metric: if is_rate { "per second" } else { "p50, ms" },
            target,
        };
        Some(comparison.row_of_medians(&values(run)?.into_iter().zip(baselines).collect::<Vec<_>>()))
    }
}
