//! Prepares and measures one workload (an operation and a number of connections) on one system.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use anyhow::{Result, bail, ensure};
use kvfleet_harness::process::{self, ResourceUsage};
use serde::{Deserialize, Serialize};

use super::{
    cluster::{Cluster, System},
    disk,
    load::{self, Callers, Load, LoadMode},
    request::{Operation, Template, TenantAuth},
};

#[derive(Clone, Copy, Debug)]
pub struct Workload {
    pub operation: Operation,
    pub connections: usize,
    /// Number of load generator threads.
    pub threads: usize,
    /// Number of distinct keys.
    pub keys: usize,
    /// Initial period that is not measured.
    pub warm_up: Duration,
    /// Measured period.
    pub duration: Duration,
    /// Whether each request has an `Idempotency-Key` and a `KV-Sequence`.
    pub has_sequences: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunStats {
    /// Successful responses per second.
    pub rate: f64,
    /// Median latency of successful responses.
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
    pub max_ms: f64,
    /// Failed requests by kind.
    pub errors: BTreeMap<String, u64>,
    /// CPU seconds of each member per 1,000 requests, leader first.
    pub member_cpu_per_1000: Vec<f64>,
    /// CPU seconds of the load generator per 1,000 requests.
    pub load_cpu_per_1000: f64,
    /// Resident bytes of each member at the end of the run, leader first.
    pub resident: Vec<u64>,
    /// Write amplification: bytes written to the disk until the system was idle again, per byte of key and value that a member stored.
    /// Includes all other writes on the machine. `None` for reads and for in-memory storage.
    pub written_per_stored: Option<f64>,
}

/// Returns the median, or 0 if there are no values.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

impl RunStats {
    /// Returns the median of each metric over several runs. Errors are summed.
    pub fn median(runs: &[RunStats]) -> RunStats {
        let median_of = |metric: &dyn Fn(&RunStats) -> f64| median(runs.iter().map(metric).collect());
        let members = runs.first().map_or(0, |run| run.resident.len());
        let mut errors = BTreeMap::new();
        for (kind, count) in runs.iter().flat_map(|run| &run.errors) {
            *errors.entry(kind.clone()).or_default() += count;
        }
        RunStats {
            rate: median_of(&|run| run.rate),
            p50_ms: median_of(&|run| run.p50_ms),
            p99_ms: median_of(&|run| run.p99_ms),
            p999_ms: median_of(&|run| run.p999_ms),
            max_ms: median_of(&|run| run.max_ms),
            errors,
            member_cpu_per_1000: (0..members)
                .map(|member| median_of(&|run| run.member_cpu_per_1000.get(member).copied().unwrap_or_default()))
                .collect(),
            load_cpu_per_1000: median_of(&|run| run.load_cpu_per_1000),
            resident: (0..members)
                .map(|member| median_of(&|run| run.resident.get(member).copied().unwrap_or_default() as f64) as u64)
                .collect(),
            written_per_stored: runs
                .iter()
                .all(|run| run.written_per_stored.is_some())
                .then(|| median_of(&|run| run.written_per_stored.unwrap_or_default())),
        }
    }

    /// Returns the CPU seconds of all members per 1,000 requests.
    pub fn members_cpu(&self) -> f64 {
        self.member_cpu_per_1000.iter().sum()
    }

    /// Returns the resident bytes of the largest member.
    pub fn largest_resident(&self) -> u64 {
        self.resident.iter().copied().max().unwrap_or_default()
    }

    /// Returns the number of failed requests.
    pub fn failed(&self) -> u64 {
        self.errors.values().sum()
    }
}

impl fmt::Display for RunStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{:.0}/s, p50 {:.2} ms, p99 {:.2}, p99.9 {:.2}, max {:.1}; errors {}",
            self.rate,
            self.p50_ms,
            self.p99_ms,
            self.p999_ms,
            self.max_ms,
            self.failed()
        )?;
        if !self.errors.is_empty() {
            write!(formatter, " {:?}", self.errors)?;
        }
        let cpu_times: Vec<String> = self.member_cpu_per_1000.iter().map(|cpu| format!("{:.0}", cpu * 1e3)).collect();
        let resident: Vec<String> = self.resident.iter().map(|bytes| (bytes >> 20).to_string()).collect();
        write!(
            formatter,
            "; CPU µs per request: members {} (leader first), load {:.0}; resident MiB {}",
            cpu_times.join(" + "),
            self.load_cpu_per_1000 * 1e3,
            resident.join("/")
        )?;
        match self.written_per_stored {
            Some(bytes) => write!(formatter, "; written per byte stored {bytes:.1}"),
            None => Ok(()),
        }
    }
}

/// Writes every key once and returns the writes per second. Fails if any write fails.
pub fn fill(cluster: &mut Cluster, keys: usize) -> Result<f64> {
    cluster.refresh_leader()?;
    let load = Load {
        address: cluster.address,
        template: cluster.template(Operation::Puts, keys),
        connections: 64,
        threads: 2,
        mode: LoadMode::EachKey,
    };
    let (totals, start, end) = load::run(&load, || Ok(Instant::now()))?;
    if !totals.errors.is_empty() {
        bail!("{}: writing {keys} keys: {:?}", cluster.system.name(), totals.errors);
    }
    Ok(totals.measured as f64 / (end - start).as_secs_f64())
}

fn ensure_supported(cluster: &Cluster, operation: Operation) -> Result<()> {
    ensure!(
        cluster.system.supports(operation),
        "{} does not support this operation: {}",
        cluster.system.name(),
        operation.title()
    );
    Ok(())
}

/// Writes the records that `operation` needs. Call it once per cluster and operation, or the lists would grow.
pub fn prepare(cluster: &mut Cluster, operation: Operation, keys: usize) -> Result<()> {
    ensure_supported(cluster, operation)?;
    if cluster.system == System::Bare {
        return Ok(());
    }
    if !operation.is_write() {
        fill(cluster, keys)?;
    }
    if operation == Operation::Pops {
        cluster.refresh_leader()?;
        let token = cluster.token.clone();
        let tenant = TenantAuth {
            name: "acme",
            token: &token,
        };
        let load = Load {
            address: cluster.address,
            template: Template::list_setup(&tenant),
            connections: 64,
            threads: 2,
            mode: LoadMode::EachKey,
        };
        load::run_checked(&load, &Callers::default())?;
    }
    cluster.wait_idle()?;
    Ok(())
}

/// Runs the workload against the leader and returns its metrics.
pub fn measure(cluster: &mut Cluster, workload: &Workload) -> Result<RunStats> {
    let operation = workload.operation;
    ensure_supported(cluster, operation)?;
    cluster.refresh_leader()?;
    let mut template = cluster.template(operation, operation.record_count(workload.keys));
    template.sequence = workload.has_sequences.then(Default::default);
    let load = Load {
        address: cluster.address,
        template,
        connections: workload.connections,
        // A thread without a connection would be idle.
        threads: workload.threads.min(workload.connections),
        mode: LoadMode::Timed {
            warm_up: workload.warm_up,
            duration: workload.duration,
        },
    };
    measure_load(cluster, &load, operation.stored_bytes())
}

/// Runs a load, waits until the cluster is idle, and returns the metrics. One request stores `stored_bytes` of keys and values.
pub fn measure_load(cluster: &Cluster, load: &Load, stored_bytes: Option<usize>) -> Result<RunStats> {
    let disk_before = disk::bytes_written(cluster.directory.path())?;
    let (totals, before, after) = load::run(load, || Ok((cluster.usage()?, process::own_usage()?, Instant::now())))?;
    let duration = match load.mode {
        LoadMode::Timed { duration, .. } => duration,
        LoadMode::EachKey => after.2 - before.2,
    };
    // Deferred background work belongs to this measurement, not to the next.
    cluster.wait_idle()?;
    let disk_after = disk::bytes_written(cluster.directory.path())?;
    let requests = totals.measured.max(1) as f64;
    let mut members: Vec<(ResourceUsage, ResourceUsage)> = before.0.into_iter().zip(after.0).collect();
    if cluster.leader < members.len() {
        members.swap(0, cluster.leader);
    }
    let stored = stored_bytes.map(|bytes| (totals.total.max(1) * (bytes * members.len()) as u64) as f64);
    let written = disk_before.zip(disk_after).map(|(before, after)| (after - before) as f64);
    Ok(RunStats {
        rate: totals.measured as f64 / duration.as_secs_f64(),
        p50_ms: totals.latencies.quantile_ms(0.5),
        p99_ms: totals.latencies.quantile_ms(0.99),
        p999_ms: totals.latencies.quantile_ms(0.999),
        max_ms: totals.latencies.quantile_ms(1.0),
        errors: totals.errors,
        member_cpu_per_1000: members
            .iter()
            .map(|(before, after)| (after.cpu - before.cpu) * 1e3 / requests)
            .collect(),
        load_cpu_per_1000: (after.1.cpu - before.1.cpu) * 1e3 / requests,
        resident: members.iter().map(|(_, after)| after.resident).collect(),
        written_per_stored: written.zip(stored).map(|(written, stored)| written / stored),
    })
}
