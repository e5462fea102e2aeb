//! `kvbench commits`: compares the performance of two or more `kvnode` binaries with that of the first.
//!
//! All clusters run the whole time and are loaded one at a time, round-robin, for less than a second each. Drift in the machine's speed
//! therefore affects all of them equally. Each round yields one ratio, and the spread of the ratios gives the error of their mean.

use std::{fmt, path::PathBuf};

use anyhow::{Result, bail, ensure};
use kvfleet_harness::cluster::Port;

use super::{
    cluster::{Cluster, System},
    launcher::Launcher,
    load::{Load, LoadMode},
    request::{Operation, Template},
    workload::{self, RunStats, Workload},
};

/// Ratio of a metric between one binary and the first, averaged over all rounds.
#[derive(Clone, Copy, Debug)]
pub struct Ratio {
    /// Geometric mean.
    pub mean: f64,
    /// Standard error, relative to the mean.
    pub error: f64,
}

impl Ratio {
    pub(crate) fn from_pairs(pairs: impl Iterator<Item = (f64, f64)>) -> Ratio {
        let logarithms: Vec<f64> = pairs
            .map(|(value, baseline)| (value / baseline).ln())
            .filter(|ln| ln.is_finite())
            .collect();
        let count = logarithms.len().max(1) as f64;
        let mean = logarithms.iter().sum::<f64>() / count;
        let variance = logarithms.iter().map(|ln| (ln - mean).powi(2)).sum::<f64>() / (count - 1.0).max(1.0);
        Ratio {
            mean: mean.exp(),
            error: (variance / count).sqrt(),
        }
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:.3} ± {:.3}", self.mean, self.mean * self.error)
    }
}

/// Results of one binary, and their ratios to those of the first binary.
pub struct BinaryComparison {
    pub binary: PathBuf,
    /// Medians over all rounds.
    pub stats: RunStats,
    /// Successful responses per second.
    pub rate: Ratio,
    /// CPU time of all members per request.
    pub cpu: Ratio,
    /// 99th percentile of latency.
    pub p99: Ratio,
}

/// The API that receives the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Api {
    Rest,
    /// SET for puts, and GET for gets.
    Redis,
}

/// Measures each binary and computes its ratios to the first. Fails if any request fails.
pub fn run(launcher: &Launcher, binaries: &[PathBuf], workload: &Workload, api: Api, rounds: usize) -> Result<Vec<BinaryComparison>> {
    let redis = (api == Api::Redis).then(|| redis_template(workload)).transpose()?;
    let mut clusters: Vec<Cluster> = Vec::new();
    for binary in binaries {
        let kvnode = Some(binary.clone());
        let launcher = Launcher {
            kvnode,
            ..launcher.clone()
        };
        let mut cluster = match api {
            Api::Rest => launcher.start(System::Kvfleet, 3)?,
            Api::Redis => launcher.start_with_redis(3, "")?.0,
        };
        workload::fill(&mut cluster, workload.keys)?;
        if workload.operation == Operation::Pops {
            workload::prepare(&mut cluster, workload.operation, workload.keys)?;
        }
        cluster.wait_idle()?;
        clusters.push(cluster);
    }
    let mut measured = vec![Vec::new(); binaries.len()];
    for round in 0..rounds {
        for offset in 0..binaries.len() {
            // Rotate the order each round, so that leftover work of one cluster does not always affect the same successor.
            let index = (round + offset) % binaries.len();
            if let (Some(cluster), Some(stats)) = (clusters.get_mut(index), measured.get_mut(index)) {
                let result = match &redis {
                    Some(template) => measure_redis(cluster, workload, template)?,
                    None => workload::measure(cluster, workload)?,
                };
                ensure!(result.errors.is_empty(), "{:?}: {:?}", binaries.get(index), result.errors);
                stats.push(result);
            }
        }
    }
    let baseline = measured.first().cloned().unwrap_or_default();
    let comparisons = binaries.iter().zip(&measured).map(|(binary, stats)| {
        let ratio = |metric: fn(&RunStats) -> f64| {
            Ratio::from_pairs(
                stats
                    .iter()
                    .zip(&baseline)
                    .map(|(value, baseline)| (metric(value), metric(baseline))),
            )
        };
        BinaryComparison {
            binary: binary.clone(),
            stats: RunStats::median(stats),
            rate: ratio(|stats| stats.rate),
            cpu: ratio(RunStats::members_cpu),
            p99: ratio(|stats| stats.p99_ms),
        }
    });
    Ok(comparisons.collect())
}

fn redis_template(workload: &Workload) -> Result<Template> {
    Ok(match workload.operation {
        Operation::Puts => Template::redis_sets(1, workload.keys),
        Operation::Gets => Template::redis(Operation::Gets, workload.keys),
        _ => bail!("--api redis supports only puts and gets"),
    })
}

fn measure_redis(cluster: &mut Cluster, workload: &Workload, template: &Template) -> Result<RunStats> {
    cluster.refresh_leader()?;
    let load = Load {
        address: cluster.leader_address(Port::Redis),
        template: template.clone().with_password(&cluster.token),
        connections: workload.connections,
        threads: workload.threads,
        mode: LoadMode::Timed {
            warm_up: workload.warm_up,
            duration: workload.duration,
        },
    };
    workload::measure_load(cluster, &load, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratio_is_geometric_mean_with_standard_error() {
        let doubled = Ratio::from_pairs([(2.0, 1.0), (20.0, 10.0), (6.0, 3.0)].into_iter());
        assert_eq!(doubled.to_string(), "2.000 ± 0.000");
        let scattered = Ratio::from_pairs([(2.0, 1.0), (1.0, 2.0)].into_iter());
        assert!((scattered.mean - 1.0).abs() < 1e-9 && scattered.error > 0.5, "{scattered}");
    }
}
