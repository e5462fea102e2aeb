//! `make bench-rollouts`: how long a cluster takes to form, and what rolling restarts cost its clients.
//!
//! Each run writes from a pod through the Service while all three members restart, and reads every acknowledged write back. The clients do
//! not retry: a request that fails is one that an application would have to send again.

use anyhow::{Context, Result, ensure};
use clap::Parser;
use kvfleet_e2e::{
    manifest,
    namespace::Namespace,
    probe::{Credentials, Probe, UNTIL_ENDED},
};

#[derive(Parser)]
struct Arguments {
    /// Rolling restarts.
    #[arg(long, default_value_t = 20)]
    runs: u32,
    /// Connections that write side by side.
    #[arg(long, default_value_t = 4)]
    workers: u32,
}

fn main() -> Result<()> {
    let Arguments { runs, workers } = Arguments::parse();
    let namespace = Namespace::new("bench")?;
    let probe = Probe::start(&namespace)?;
    namespace.apply(&manifest::store("bench", 3, "  quota: {keys: 100000000, storage: 100Gi}"))?;
    let ready = namespace.ready("kvcluster/bench")?;
    println!("KvCluster of 3 Ready after {:.1} s (bar: 8 s)", ready.as_secs_f64());
    namespace.ready("tenant/acme")?;
    let acme = Credentials::of(&namespace, "acme")?;

    let (mut gaps, mut requests, mut failed) = (Vec::new(), 0, 0);
    for run in 0..runs {
        let mut load = probe.load(&acme, &run.to_string(), workers, UNTIL_ENDED)?;
        namespace.patch("kvcluster/bench", &format!(r#"{{"spec":{{"podLabels":{{"run":"{run}"}}}}}}"#))?;
        namespace.ready("kvcluster/bench")?;
        load.end();
        let pods = namespace.kubectl(&["get", "pods", "-o", "name", "-l", &format!("run={run}")])?;
        ensure!(pods.lines().count() == 3, "Ready, and only these were restarted: {pods}");
        let report = load.report()?;
        eprintln!("run {run}: {report:?}");
        report.assert_sound();
        gaps.push(report.largest_gap_ms);
        requests += report.acknowledged + report.failed;
        failed += report.failed;
    }
    gaps.sort_by(f64::total_cmp);
    let median = gaps.get(gaps.len() / 2).context("no runs")?;
    let p99 = gaps.get(gaps.len() * 99 / 100).context("no runs")?;
    let retried = 100.0 * failed as f64 / requests as f64;
    println!("{runs} rolling restarts, {requests} writes, no acknowledged one lost");
    println!("largest gap of a run: median {median:.0} ms, p99 {p99:.0} ms (bar: 300 ms); to be retried: {retried:.3}% (bar: 0.1%)");
    ensure!(*p99 <= 300.0 && retried <= 0.1, "a bar is missed");
    Ok(())
}
