//! The rounds of one load on one store: their ratio to a baseline, and their costs.

use super::{options::Part, sample::Sample};
use crate::{
    table::Row,
    target::{Comparison, Target},
    workload::median,
};

pub(super) const COST_COLUMNS: [&str; 9] = [
    "load",
    "records/s",
    "CPU µs per record",
    "file reads per record",
    "page cache misses per record",
    "KiB from the disk per record",
    "page cache, MiB",
    "data over page cache",
    "seconds until idle",
];

pub(super) struct Series {
    label: String,
    /// The minimum duration of a read that misses the page cache.
    pub read_ms: u64,
    samples: Vec<Sample>,
}

impl Series {
    pub fn new(load: &str, read_ms: u64) -> Self {
        let label = match read_ms {
            0 => load.to_owned(),
            _ => format!("{load}, reads of {read_ms} ms"),
        };
        Series {
            label,
            read_ms,
            samples: Vec::new(),
        }
    }

    /// Adds a round, and prints it.
    pub fn push(&mut self, sample: Sample) {
        eprintln!("{}: {:.0} records/s", self.label, sample.rate);
        self.samples.push(sample);
    }

    /// Returns the medians, in the order of [`COST_COLUMNS`].
    pub fn costs(&self) -> Row {
        let cell =
            |decimals: usize, metric: fn(&Sample) -> f64| format!("{:.decimals$}", median(self.samples.iter().map(metric).collect()));
        vec![
            self.label.clone(),
            cell(0, |sample| sample.rate),
            cell(1, |sample| sample.cpu_us),
            cell(3, |sample| sample.file_reads),
            cell(3, |sample| sample.misses),
            cell(2, |sample| sample.disk_kib),
            cell(0, |sample| sample.cache_mib),
            cell(1, |sample| sample.data_mib / sample.cache_mib),
            cell(1, |sample| sample.settle_seconds),
        ]
    }

    pub fn ratio(&self, baseline: &Series, part: Part) -> Row {
        let target = match (part, self.read_ms) {
            (Part::NewKeys, 0) => Some(Target::AtLeast(0.7)),
            (Part::NewKeys, 1) | (Part::Gets, 0) => Some(Target::AtLeast(0.5)),
            _ => None,
        };
        let comparison = Comparison {
            load: &self.label,
            baseline: &baseline.label,
            metric: "records/s",
            target,
        };
        let rounds = self.samples.iter().zip(&baseline.samples);
        comparison.row_of_medians(&rounds.map(|(sample, baseline)| (sample.rate, baseline.rate)).collect::<Vec<_>>())
    }
}
