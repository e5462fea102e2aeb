//! Writes and failover work without the API server. This is a separate test binary because it stops the API server.
#![allow(missing_docs)]

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use kvfleet_e2e::{
    kubectl,
    namespace::{Namespace, TIMEOUT},
    operator,
    probe::{self, DetachedLoad},
    process::{PodProcess, on_node},
    time_limit, wait,
};

const CLUSTER: &str = "kvcluster/prod";
/// Long enough for the operator to lose its Lease, and for the kubelet to restart a killed member.
const OUTAGE: Duration = Duration::from_secs(60);
/// Writes per second. Kept low because the probe holds every write in memory and reads it back.
const RATE: u32 = 100;
const READ_BACK_RATE: u32 = 1_000_000;

/// Kills the primary halfway through the outage. The test is about elapsed time, so it sleeps.
#[test]
fn the_fleet_serves_and_fails_over_without_the_api_server() -> Result<()> {
    let namespace = Namespace::new("outage")?;
    let (probe, acme) = probe::deploy(&namespace, "prod", 3, "")?;
    namespace.set_rate("acme", RATE)?;
    let load = DetachedLoad::start(&namespace, &acme, OUTAGE + Duration::from_secs(90))?;
    let term = || Ok::<u64, anyhow::Error>(namespace.field(CLUSTER, ".status.shards[0].term")?.parse()?);
    let primary = namespace.primary("prod")?;
    let first_term = term()?;
    let process = PodProcess::find(&namespace.name, &primary, "kvnode")?;
    let before = containers(&namespace, &primary)?;

    let stopped = StoppedApiServer::stop()?;
    sleep(OUTAGE / 2);
    process.signal("KILL")?;
    sleep(OUTAGE / 2);
    drop(stopped);
    wait::until_true("the API server is back", TIMEOUT, || Ok(responds("/readyz")))?;
    // kube-proxy backs off for up to a minute, and no pod can reach the API server until it has resynced.
    let service = kubectl::run(&["--namespace=default", "get", "service/kubernetes", "-o=jsonpath={.spec.clusterIP}"])?;
    let url = format!("http://{service}:443");
    let (_, routed) = wait::until("a pod reaches it", TIMEOUT, || probe.http("GET", &url, &[]).map(Some))?;
    println!("the API server is back, and {routed:.1?} later a pod reaches it");

    let back = Instant::now();
    namespace.patch(CLUSTER, r#"{"spec":{"logging":{"level":"warn"}}}"#)?;
    namespace.set_rate("acme", 2 * RATE)?;
    namespace.ready(CLUSTER)?;
    time_limit::check("edits are applied after the outage", back.elapsed(), Duration::from_secs(30));
    ensure!(term()? > first_term, "status does not report the election");
    namespace.set_rate("acme", READ_BACK_RATE)?;
    let report = load.report()?;
    println!("with a killed primary: {report:?}");
    report.assert_consistent();
    let gap = Duration::from_secs_f64(report.largest_gap_ms / 1e3);
    ensure!(gap < OUTAGE / 2, "writes stopped for {gap:?}, until the API server was back");
    time_limit::check("longest gap between writes", gap, Duration::from_secs(5));
    let after = containers(&namespace, &primary)?;
    ensure!(after == before, "a container was restarted: {before:?} became {after:?}");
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
