//! `make bench-endurance`: what the operator writes while a converged cluster is under load, and what clients notice while the API server is
//! stopped.
//!
//! Each prints its figures and fails above its bar. The passing of time is the subject of both, so they sleep.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};
use kvfleet_e2e::{
    kubectl, manifest,
    namespace::{Namespace, PATIENCE},
    operator,
    probe::{self, DetachedLoad, UNTIL_ENDED},
    process::{Process, on_node},
    wait,
};

const CLUSTER: &str = "kvcluster/prod";
/// Writes a second. The probe keeps each in memory and reads it back.
const RATE: u32 = 100;
const READ_BACK_RATE: u32 = 1_000_000;

#[derive(Parser)]
struct Arguments {
    bars: Vec<Bar>,
    /// How long each lasts.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
}

#[derive(Clone, Copy, ValueEnum)]
enum Bar {
    Writes,
    Outage,
}

fn main() -> Result<()> {
    let Arguments { bars, seconds } = Arguments::parse();
    bars.into_iter().try_for_each(|bar| match bar {
        Bar::Writes => writes(Duration::from_secs(seconds)),
        Bar::Outage => outage(Duration::from_secs(seconds)),
    })
}

fn writes(span: Duration) -> Result<()> {
    let namespace = Namespace::new("writes")?;
    let (probe, acme) = probe::store(&namespace, "prod", 3, "")?;
    namespace.apply(&manifest::tenant("unused", "prod", ""))?;
    namespace.ready("tenant/unused")?;
    namespace.set_rate("acme", RATE)?;
    let mut load = probe.load(&acme, "writes", 4, UNTIL_ENDED)?;
    namespace.settled("prod", 2)?;

    let (begun, before) = (Instant::now(), operator::writes(&namespace.name, None)?.len());
    let moves = volume_figure_moves(&namespace, span)?;
    let written = operator::writes(&namespace.name, None)?.into_iter().skip(before);
    let allowed = usize::try_from(begun.elapsed().as_secs() / 30 + 1)?;
    let (usage, others): (Vec<_>, Vec<_>) = written.partition(|write| write.ends_with("tenants acme"));
    load.end();
    namespace.set_rate("acme", READ_BACK_RATE)?;
    let report = load.report()?;
    report.assert_sound();
    let (usage, puts) = (usage.len(), report.acknowledged);
    println!("in {span:?} with {puts} puts the tenant's usage was written {usage} times, the volumes' {moves} times (bar: {allowed} each)");
    ensure!(
        others == vec!["patch kvclusters prod"; moves],
        "more than usage was written: {others:?}"
    );
    ensure!(usage > 0, "usage has moved, and status does not say so");
    ensure!(usage.max(moves) <= allowed, "above the bar");
    Ok(())
}

/// How often status gave other figures for what the volumes hold.
fn volume_figure_moves(namespace: &Namespace, span: Duration) -> Result<usize> {
    let figures = || namespace.field(CLUSTER, ".status.shards[0].members[*]['storageUsed','storageRoom']");
    let (begun, mut told) = (Instant::now(), vec![figures()?]);
    while begun.elapsed() < span {
        sleep(Duration::from_secs(10));
        told.push(figures()?);
    }
    told.dedup();
    Ok(told.len() - 1)
}

/// Half way through, the primary is killed.
fn outage(span: Duration) -> Result<()> {
    let namespace = Namespace::new("outage")?;
    let (probe, acme) = probe::store(&namespace, "prod", 3, "")?;
    namespace.set_rate("acme", RATE)?;
    let load = DetachedLoad::start(&namespace, &acme, span + Duration::from_secs(90))?;
    let term = || Ok::<u64, anyhow::Error>(namespace.field(CLUSTER, ".status.shards[0].term")?.parse()?);
    let (primary, first_term) = (namespace.primary("prod")?, term()?);
    let process = Process::find(&namespace.name, &primary, "kvnode")?;
    let before = containers(&namespace, &primary)?;

    let stopped = StoppedApiServer::stop()?;
    sleep(span / 2);
    process.signal("KILL")?;
    sleep(span / 2);
    drop(stopped);
    wait::until_true("the API server is back", PATIENCE, || Ok(answers("/readyz")))?;
    // kube-proxy backs off for up to a minute, and until it is current no pod reaches the API server.
    let service = kubectl::run(&["--namespace=default", "get", "service/kubernetes", "-o=jsonpath={.spec.clusterIP}"])?;
    let url = format!("http://{service}:443");
    let (_, routed) = wait::until("a pod reaches it", PATIENCE, || probe.http("GET", &url, &[]).map(Some))?;
    println!("after {span:?} the API server is back, and {routed:.1?} later a pod reaches it");

    let back = Instant::now();
    namespace.patch(CLUSTER, r#"{"spec":{"logging":{"level":"warn"}}}"#)?;
    namespace.set_rate("acme", 2 * RATE)?;
    namespace.ready(CLUSTER)?;
    let took = back.elapsed();
    println!("edits of both kinds are in force after {took:.1?} more (bar: 30 s)");
    ensure!(term()? > first_term, "status does not tell of the election");
    namespace.set_rate("acme", READ_BACK_RATE)?;
    let report = load.report()?;
    println!("with a killed primary: {report:?}");
    report.assert_sound();
    ensure!(report.largest_gap_ms < 5_000.0, "writes stopped for longer than an election takes");
    let after = containers(&namespace, &primary)?;
    ensure!(after == before, "something was restarted: {before:?} became {after:?}");
    ensure!(took <= Duration::from_secs(30), "above the bar");
    Ok(())
}

/// The ids of the containers of the operator, and of all members but one.
fn containers(namespace: &Namespace, but: &str) -> Result<[String; 2]> {
    let ids = "-o=jsonpath={.items[*].status.containerStatuses[*].containerID}";
    let others = format!("--field-selector=metadata.name!={but}");
    Ok([
        operator::kubectl(&["get", "pods", "-l=app.kubernetes.io/name=kvfleet-operator", ids])?,
        namespace.kubectl(&["get", "pods", "-l=app.kubernetes.io/name=kvnode", &others, ids])?,
    ])
}

fn answers(path: &str) -> bool {
    kubectl::run(&["--request-timeout=2s", "get", "--raw", path]).is_ok()
}

/// The kubelet ends the API server when its manifest is taken away. It is put back with this value's end, also after a failure.
struct StoppedApiServer {
    node: String,
}

impl StoppedApiServer {
    fn stop() -> Result<Self> {
        let name = "-o=jsonpath={.items[0].metadata.name}";
        let node = kubectl::run(&["get", "nodes", "-l=node-role.kubernetes.io/control-plane", name])?;
        on_node(&node, "cd /etc/kubernetes && mv manifests/kube-apiserver.yaml .")?;
        let stopped = StoppedApiServer { node };
        wait::until_true("the API server has stopped", PATIENCE, || Ok(!answers("/version")))?;
        Ok(stopped)
    }
}

impl Drop for StoppedApiServer {
    fn drop(&mut self) {
        if let Err(error) = on_node(&self.node, "cd /etc/kubernetes && mv kube-apiserver.yaml manifests") {
            eprintln!("the API server is not back: {error:#}");
        }
    }
}
