//! `make bench NAME=endurance`: measures the operator's writes while a converged cluster is under load, and the effect of an API server
//! outage on clients.
//!
//! Each benchmark prints its results and fails if it exceeds its limit. Both test behaviour over time, so they sleep.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};
use kvfleet_e2e::{
    kubectl, manifest,
    namespace::{Namespace, TIMEOUT},
    operator,
    probe::{self, DetachedLoad, UNTIL_ENDED},
    process::{PodProcess, on_node},
    wait,
};

const CLUSTER: &str = "kvcluster/prod";
/// Writes per second. Kept low because the probe holds every write in memory and reads it back.
const RATE: u32 = 100;
const READ_BACK_RATE: u32 = 1_000_000;

#[derive(Parser)]
struct Arguments {
    benchmarks: Vec<Benchmark>,
    /// Duration of each benchmark, in seconds.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
}

#[derive(Clone, Copy, ValueEnum)]
enum Benchmark {
    Writes,
    Outage,
}

fn main() -> Result<()> {
    let Arguments { benchmarks, seconds } = Arguments::parse();
    benchmarks.into_iter().try_for_each(|benchmark| match benchmark {
        Benchmark::Writes => writes(Duration::from_secs(seconds)),
        Benchmark::Outage => outage(Duration::from_secs(seconds)),
    })
}

fn writes(duration: Duration) -> Result<()> {
    let namespace = Namespace::new("writes")?;
    let (probe, acme) = probe::deploy(&namespace, "prod", 3, "")?;
    namespace.apply(&manifest::tenant("unused", "prod", ""))?;
    namespace.ready("tenant/unused")?;
    namespace.set_rate("acme", RATE)?;
    let mut load = probe.load(&acme, "writes", 4, UNTIL_ENDED)?;
    namespace.await_settled("prod", 2)?;

    let start = Instant::now();
    let before = operator::writes(&namespace.name, None)?.len();
    let changes = count_volume_changes(&namespace, duration)?;
    let written = operator::writes(&namespace.name, None)?.into_iter().skip(before);
    let allowed = usize::try_from(start.elapsed().as_secs() / 30 + 1)?;
    let (usage, others): (Vec<_>, Vec<_>) = written.partition(|write| write.ends_with("tenants acme"));
    load.end();
    namespace.set_rate("acme", READ_BACK_RATE)?;
    let report = load.report()?;
    report.assert_consistent();
    let usage = usage.len();
    let puts = report.acknowledged;
    println!(
        "in {duration:?} with {puts} puts the tenant's usage was written {usage} times, the volumes' {changes} times (limit: {allowed} each)"
    );
    ensure!(
        others == vec!["patch kvclusters prod"; changes],
        "more than usage was written: {others:?}"
    );
    ensure!(usage > 0, "usage changed, but status was not updated");
    ensure!(usage.max(changes) <= allowed, "limit exceeded");
    Ok(())
}

/// Counts how often the volume statistics in status change during `duration`.
fn count_volume_changes(namespace: &Namespace, duration: Duration) -> Result<usize> {
    let read_stats = || namespace.field(CLUSTER, ".status.shards[0].members[*]['storageUsed','storageRoom']");
    let start = Instant::now();
    let mut samples = vec![read_stats()?];
    while start.elapsed() < duration {
        sleep(Duration::from_secs(10));
        samples.push(read_stats()?);
    }
    samples.dedup();
    Ok(samples.len() - 1)
}

/// Stops the API server for `duration`, and kills the primary halfway through.
fn outage(duration: Duration) -> Result<()> {
    let namespace = Namespace::new("outage")?;
    let (probe, acme) = probe::deploy(&namespace, "prod", 3, "")?;
    namespace.set_rate("acme", RATE)?;
    let load = DetachedLoad::start(&namespace, &acme, duration + Duration::from_secs(90))?;
    let term = || Ok::<u64, anyhow::Error>(namespace.field(CLUSTER, ".status.shards[0].term")?.parse()?);
    let primary = namespace.primary("prod")?;
    let first_term = term()?;
    let process = PodProcess::find(&namespace.name, &primary, "kvnode")?;
    let before = containers(&namespace, &primary)?;

    let stopped = StoppedApiServer::stop()?;
    sleep(duration / 2);
    process.signal("KILL")?;
    sleep(duration / 2);
    drop(stopped);
    wait::until_true("the API server is back", TIMEOUT, || Ok(responds("/readyz")))?;
    // kube-proxy backs off for up to a minute, and no pod can reach the API server until it has resynced.
    let service = kubectl::run(&["--namespace=default", "get", "service/kubernetes", "-o=jsonpath={.spec.clusterIP}"])?;
    let url = format!("http://{service}:443");
    let (_, routed) = wait::until("a pod reaches it", TIMEOUT, || probe.http("GET", &url, &[]).map(Some))?;
    println!("after {duration:?} the API server is back, and {routed:.1?} later a pod reaches it");

    let back = Instant::now();
    namespace.patch(CLUSTER, r#"{"spec":{"logging":{"level":"warn"}}}"#)?;
    namespace.set_rate("acme", 2 * RATE)?;
    namespace.ready(CLUSTER)?;
    let took = back.elapsed();
    println!("KvCluster and Tenant edits applied after another {took:.1?} (limit: 30 s)");
    ensure!(term()? > first_term, "status does not report the election");
    namespace.set_rate("acme", READ_BACK_RATE)?;
    let report = load.report()?;
    println!("with a killed primary: {report:?}");
    report.assert_consistent();
    ensure!(report.largest_gap_ms < 5_000.0, "writes stopped for longer than an election takes");
    let after = containers(&namespace, &primary)?;
    ensure!(after == before, "a container was restarted: {before:?} became {after:?}");
    ensure!(took <= Duration::from_secs(30), "limit exceeded");
    Ok(())
}

/// Returns the container ids of the operator, and of all members other than `except`.
fn containers(namespace: &Namespace, except: &str) -> Result<[String; 2]> {
    let ids = "-o=jsonpath={.items[*].status.containerStatuses[*].containerID}";
    let others = format!("--field-selector=metadata.name!={except}");
    Ok([
        operator::kubectl(&["get", "pods", operator::PODS, ids])?,
        namespace.kubectl(&["get", "pods", "-l=app.kubernetes.io/name=kvnode", &others, ids])?,
    ])
}

fn responds(path: &str) -> bool {
    kubectl::run(&["--request-timeout=2s", "get", "--raw", path]).is_ok()
}

/// Stops the API server by moving its static pod manifest away. Restores it on drop, also after a failure.
struct StoppedApiServer {
    node: String,
}

impl StoppedApiServer {
    fn stop() -> Result<Self> {
        let name = "-o=jsonpath={.items[0].metadata.name}";
        let node = kubectl::run(&["get", "nodes", "-l=node-role.kubernetes.io/control-plane", name])?;
        on_node(&node, "cd /etc/kubernetes && mv manifests/kube-apiserver.yaml .")?;
        let stopped = StoppedApiServer { node };
        wait::until_true("the API server has stopped", TIMEOUT, || Ok(!responds("/version")))?;
        Ok(stopped)
    }
}

impl Drop for StoppedApiServer {
    fn drop(&mut self) {
        if let Err(error) = on_node(&self.node, "cd /etc/kubernetes && mv kube-apiserver.yaml manifests") {
            eprintln!("cannot restore the API server: {error:#}");
        }
    }
}
