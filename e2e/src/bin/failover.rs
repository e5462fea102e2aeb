//! `make bench NAME=failover`: measures the write outage when the primary's pod is deleted, and when its process is killed.
//!
//! Each run writes from a pod through the Service on several connections, stops the primary, and records the largest gap between two
//! acknowledged writes. It then reads every acknowledged write back, because a fast failover must not lose data.

use anyhow::{Context, Result};
use clap::Parser;
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{Credentials, Probe},
    wait,
};

#[derive(Parser)]
struct Arguments {
    /// Number of runs per scenario.
    #[arg(long, default_value_t = 20)]
    runs: u32,
    /// Number of concurrent writers.
    #[arg(long, default_value_t = 16)]
    workers: u32,
    /// Seconds of load per run.
    #[arg(long, default_value_t = 6)]
    seconds: u64,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let namespace = Namespace::new("bench")?;
    let probe = Probe::start(&namespace)?;
    namespace.apply(&manifest::store("bench", 3, "  quota: {keys: 100000000, storage: 100Gi}"))?;
    let ready = namespace.ready("kvcluster/bench")?;
    println!("KvCluster of 3 Ready after {:.1} s", ready.as_secs_f64());
    namespace.ready("tenant/acme")?;
    let acme = Credentials::of(&namespace, "acme")?;

    println!(
        "| the primary's … | runs | largest gap between acknowledged writes: median | worst | acknowledged writes lost |\n|---|---|---|---|---|"
    );
    for (scenario, killed) in [("pod is deleted", false), ("process is killed", true)] {
        let mut gaps = Vec::new();
        let mut lost = 0;
        for run in 0..arguments.runs {
            let old = namespace.primary("bench")?;
            let uid = namespace.pod_field(&old, ".metadata.uid")?;
            let load = probe.load(&acme, &format!("{killed}/{run}"), arguments.workers, arguments.seconds)?;
            if killed {
                namespace.kill(&old)?;
            } else {
                namespace.kubectl(&["delete", "pod", &old, "--wait=false"])?;
            }
            let report = load.report()?;
            gaps.push(report.largest_gap_ms);
            lost += report.lost.len();
            eprintln!("{scenario} {run}: {report:?}");
            // The next run must start with three ready members.
            wait::until_true("the member is back", TIMEOUT, || {
                let back = killed || namespace.pod_field(&old, ".metadata.uid")? != uid;
                let ready = namespace.pod_field(&old, ".status.containerStatuses[0].ready")? == "true";
                Ok(back && ready && namespace.condition("kvcluster/bench", "Ready", "True")?)
            })?;
        }
        gaps.sort_by(f64::total_cmp);
        let median = gaps.get(gaps.len() / 2).context("no runs")?;
        let worst = gaps.last().context("no runs")?;
        println!("| {scenario} | {} | {median:.0} ms | {worst:.0} ms | {lost} |", gaps.len());
    }
    Ok(())
}
