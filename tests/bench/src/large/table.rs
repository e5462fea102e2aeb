//! The tables of `kvbench large`: the ratios with their targets, and the costs of each load.

use super::{options::Part, sample::Sample};
use crate::{
    target::{Comparison, Target},
    workload::median,
};

pub(super) const COSTS_HEADER: &str = "| load | records/s | CPU µs per record | file reads per record | page cache misses per record | \
    KiB from the disk per record | page cache, MiB | data over page cache | seconds until idle |\n|---|---|---|---|---|---|---|---|---|";

/// The rounds of one load on one store.
pub(super) struct Series {
    pub label: String,
    pub samples: Vec<Sample>,
}

impl Series {
    /// Renders the median costs, unless the series has only the light tenant.
    pub fn costs(&self) -> Option<String> {
        let cell = |decimals: usize, metric: fn(&Sample) -> Option<f64>| {
            let values: Option<Vec<f64>> = self.samples.iter().map(metric).collect();
            values.map_or_else(|| "–".to_owned(), |values| format!("{:.decimals$}", median(values)))
        };
        let cells = [
            cell(0, |sample| Some(sample.rate)),
            cell(1, |sample| Some(sample.cpu_us)),
            cell(3, |sample| sample.file_reads),
            cell(3, |sample| sample.misses),
            cell(2, |sample| Some(sample.disk_kib)),
            cell(0, |sample| Some(sample.cache_mib)),
            cell(1, |sample| Some(sample.data_mib / sample.cache_mib)),
            cell(1, |sample| Some(sample.settle_seconds)),
        ];
        let has_load = self.samples.iter().any(|sample| sample.rate > 0.0);
        has_load.then(|| format!("| {} | {} |", self.label, cells.join(" | ")))
    }

    /// Renders the ratios to `baseline`. A failed request makes them invalid.
    pub fn ratios(&self, baseline: &Series, part: Part, target: Option<Target>) -> Vec<String> {
        let row = |metric, value: fn(&Sample) -> f64| {
            let value = |sample: &Sample| if sample.has_errors() { f64::NAN } else { value(sample) };
            let rounds: Vec<_> = self.samples.iter().map(value).zip(baseline.samples.iter().map(value)).collect();
            Comparison {
                load: &self.label,
                baseline: &baseline.label,
                metric,
                target,
            }
            .render_medians(&rounds)
        };
        match part {
            Part::Neighbour => vec![
                row("p99 of gets, ms", |sample| sample.light.gets.quantile_ms(0.99)),
                row("p99 of puts, ms", |sample| sample.light.puts.quantile_ms(0.99)),
            ],
            _ => vec![row("records/s", |sample| sample.rate)],
        }
    }

    /// Adds a round, and prints it.
    pub fn push(&mut self, sample: Sample) {
        let light = (sample.light.gets.quantile_ms(1.0) > 0.0).then(|| format!("; {}", sample.light));
        eprintln!("{}: {:.0} records/s{}", self.label, sample.rate, light.unwrap_or_default());
        if sample.has_errors() {
            eprintln!(
                "errors of the load: {:?}; of the light tenant: {:?}",
                sample.errors, sample.light.errors
            );
        }
        self.samples.push(sample);
    }
}

pub(super) fn target(part: Part, read_ms: u64) -> Option<Target> {
    match (part, read_ms) {
        (Part::NewKeys, 0) => Some(Target::AtLeast(0.7)),
        (Part::NewKeys, 1) | (Part::Gets, 0) => Some(Target::AtLeast(0.5)),
        (Part::Neighbour, 0 | 1) => Some(Target::AtMost(3.0)),
        _ => None,
    }
}
