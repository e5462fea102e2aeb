//! The pairs of loads that are compared, and their targets.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use self::Metric::{GetP99, PutP99, Rate};
use super::case::{Case, Sample};
use crate::{
    table::Row,
    target::{
        Comparison,
        Target::{self, AtMost},
    },
};

pub const PAIRS: [Pair; 5] = [
    pair(Group::Follower, Case::FollowerSet, Case::Set, Rate, None),
    pair(Group::Neighbour, Case::BesideScript, Case::Alone, GetP99, Some(AtMost(2.0))),
    pair(Group::Neighbour, Case::BesideScript, Case::Alone, PutP99, Some(AtMost(2.0))),
    // The targets of atomic batches in `kvbench isolation`.
    pair(Group::Neighbour, Case::BesidePipelines, Case::Alone, GetP99, Some(AtMost(3.0))),
    pair(Group::Neighbour, Case::BesidePipelines, Case::Alone, PutP99, Some(AtMost(6.0))),
];

/// The rows that one value of `--only` selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Group {
    Follower,
    Neighbour,
    /// One member, one Redis and one Kvrocks under `redis-benchmark`.
    Servers,
    /// The latency of reads beside writers of the same tenant.
    Reads,
}

#[derive(Clone, Copy)]
enum Metric {
    Rate,
    GetP99,
    PutP99,
}

impl Metric {
    fn of(self, sample: &Sample) -> Option<f64> {
        match (self, sample) {
            (Rate, Sample::Load(stats)) => Some(stats.rate),
            (GetP99, Sample::Light(stats)) => Some(stats.gets.quantile_ms(0.99)),
            (PutP99, Sample::Light(stats)) => Some(stats.puts.quantile_ms(0.99)),
            _ => None,
        }
    }
}

pub struct Pair {
    pub group: Group,
    pub case: Case,
    pub baseline: Case,
    metric: Metric,
    target: Option<Target>,
}

const fn pair(group: Group, case: Case, baseline: Case, metric: Metric, target: Option<Target>) -> Pair {
    Pair {
        group,
        case,
        baseline,
        metric,
        target,
    }
}

impl Pair {
    /// Builds the row from the samples of all rounds.
    pub fn row(&self, samples: &BTreeMap<Case, Vec<Sample>>) -> Result<Row> {
        let values = |case| -> Option<Vec<f64>> { samples.get(&case)?.iter().map(|sample| self.metric.of(sample)).collect() };
        let (values, baselines) = values(self.case).zip(values(self.baseline)).context("a metric was not measured")?;
        let comparison = Comparison {
            load: self.case.title(),
            baseline: self.baseline.title(),
            metric: match self.metric {
                Rate => "per second",
                GetP99 => "p99 of gets, ms",
                PutP99 => "p99 of puts, ms",
            },
            target: self.target,
        };
        Ok(comparison.row(&values.into_iter().zip(baselines).collect::<Vec<_>>()))
    }
}
