//! `make bench NAME=rollouts`: measures cluster formation time and the effect of rolling restarts on clients.
//!
//! Each run writes from a pod through the Service while all three members restart, and reads every acknowledged write back. The clients do
//! not retry, so each failed request is one that an application would have to resend.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{Credentials, Probe, UNTIL_ENDED},
};

/// The load saturates the machine. With the CPU requests of idle pods, the members and the probe would be starved.
const MEMBER_REQUESTS: &str = "  resources: {requests: {cpu: 200m}}";
const PROBE_CPU: &str = "200m";

#[derive(Parser)]

struct Arguments {
    /// Number of clusters to create, one at a time.
    #[arg(long, default_value_t = 9)]
    formations: u32,
    /// Number of rolling restarts.
    #[arg(long, default_value_t = 20)]
    runs: u32,
    /// Number of concurrent writers.
    #[arg(long, default_value_t = 4)]
    workers: u32,
}

fn main() -> Result<()> {
    let Arguments { formations, runs, workers } = Arguments::parse();
    let namespace = Namespace::new("bench")?;
    let mut times = (0..formations)
        .map(|number| time_formation(&namespace, number))
        .collect::<Result<Vec<_>>>()?;
    times.sort();
    let ready = *times.get(times.len() / 2).context("no formations")?;
    println!("KvCluster of 3 Ready after a median of {ready:.1?} (limit: 8 s): {times:.1?}");
    let probe = Probe::start_with_cpu(&namespace, PROBE_CPU)?;
    namespace.apply(&manifest::cluster_with("bench", 3, MEMBER_REQUESTS))?;
    namespace.apply(&manifest::tenant("acme", "bench", "  quota: {keys: 100000000, storage: 100Gi}"))?;
    namespace.store_ready("bench")?;
    let acme = Credentials::of(&namespace, "acme")?;

    let mut gaps = Vec::new();
    let mut requests = 0;
    let mut failed = 0;
    for run in 0..runs {
        let mut load = probe.load(&acme, &run.to_string(), workers, UNTIL_ENDED)?;
        namespace.patch("kvcluster/bench", &format!(r#"{{"spec":{{"podLabels":{{"run":"{run}"}}}}}}"#))?;
        namespace.ready("kvcluster/bench")?;
        load.end();
        let pods = namespace.kubectl(&["get", "pods", "-o", "name", "-l", &format!("run={run}")])?;
        ensure!(pods.lines().count() == 3, "Ready, but only these pods were restarted: {pods}");
        let report = load.report()?;
        eprintln!("run {run}: {report:?}");
        report.assert_consistent();
        gaps.push(report.largest_gap_ms);
        requests += report.acknowledged + report.failed;
        failed += report.failed;
    }
    gaps.sort_by(f64::total_cmp);
    let median = gaps.get(gaps.len() / 2).context("no runs")?;
    let p99 = gaps.get(gaps.len() * 99 / 100).context("no runs")?;
    let retried = 100.0 * failed as f64 / requests as f64;
    println!("{runs} rolling restarts, {requests} writes, no acknowledged one lost");
    println!("largest gap per run: median {median:.0} ms, p99 {p99:.0} ms (limit: 300 ms); failed requests: {retried:.3}% (limit: 0.1%)");
    ensure!(ready <= Duration::from_secs(8) && *p99 <= 300.0 && retried <= 0.1, "limit exceeded");
    Ok(())
}

/// Measures the time from `kubectl apply` to Ready. Uses a watch, because polling would take CPU from the cluster.
fn time_formation(namespace: &Namespace, number: u32) -> Result<Duration> {
    let name = format!("new{number}");
    let start = Instant::now();
    namespace.apply(&manifest::cluster(&name, 3))?;
    namespace.kubectl(&["wait", "kvcluster", &name, "--for=condition=Ready", "--timeout=120s"])?;
    let took = start.elapsed();
    namespace.kubectl(&["delete", "kvcluster", &name, "--cascade=foreground", "--timeout=120s"])?;
    Ok(took)
}
