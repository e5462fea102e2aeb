//! The pairs of loads that are compared, and their targets.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use self::Metric::{GetP99, MeanLatency, PutP99, Rate};
use super::case::{Case, Sample};
use crate::{
    table::Row,
    target::{
        Comparison,
        Target::{self, AtLeast, AtMost},
    },
};

pub const PAIRS: [Pair; 13] = [
    pair(Group::Set, Case::Set, Case::RedisSet, Rate, Some(AtLeast(0.9))),
    pair(Group::Set, Case::Set, Case::RestPut, Rate, Some(AtLeast(0.8))),
    pair(Group::Get, Case::Get, Case::RestGet, Rate, Some(AtLeast(0.8))),
    pair(Group::Incr, Case::Incr, Case::RedisIncr, Rate, Some(AtLeast(0.9))),
    pair(Group::Incr, Case::Incr, Case::Set, Rate, Some(AtLeast(0.8))),
    pair(Group::Limiter, Case::Limiter, Case::Set, Rate, Some(AtLeast(0.5))),
    pair(Group::Pipelines, Case::Pipelines, Case::RedisPipelines, Rate, Some(AtLeast(0.5))),
    pair(Group::Latency, Case::OnePipeline, Case::OneSet, MeanLatency, Some(AtMost(3.0))),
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
    Set,
    Get,
    Incr,
    Limiter,
    Pipelines,
    Latency,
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
    /// Valid only for a single client.
    MeanLatency,
    GetP99,
    PutP99,
}

impl Metric {
    fn of(self, sample: &Sample) -> Option<f64> {
        match (self, sample) {
            (Rate, Sample::Load(stats)) => Some(stats.rate),
            (MeanLatency, Sample::Load(stats)) => Some(1e3 / stats.rate),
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
                MeanLatency => "mean latency, ms",
                GetP99 => "p99 of gets, ms",
                PutP99 => "p99 of puts, ms",
            },
            target: self.target,
        };
        Ok(comparison.row(&values.into_iter().zip(baselines).collect::<Vec<_>>()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::RunStats;

    #[test]
    fn rates_have_a_lower_limit_and_latencies_an_upper_limit() {
        let sample = |rate| {
            vec![Sample::Load(RunStats {
                rate,
                ..RunStats::default()
            })]
        };
        for (group, rate, expected) in [
            (Group::Get, 81.0, "≥ 0.8 | met"),
            (Group::Get, 79.0, "missed"),
            (Group::Get, 0.0, "invalid"),
            (Group::Latency, 34.0, "≤ 3 | met"),
            (Group::Latency, 33.0, "missed"),
            (Group::Latency, 0.0, "invalid"),
        ] {
            let pair = PAIRS.iter().find(|pair| pair.group == group).unwrap();
            let samples = BTreeMap::from([(pair.case, sample(rate)), (pair.baseline, sample(100.0))]);
            let text = pair.row(&samples).unwrap().join(" | ");
            assert!(text.contains(expected), "{text}");
        }
    }
}
