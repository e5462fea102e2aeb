//! Measures the operator's resource use and latency: idle among foreign objects, and with many clusters, each in its own namespace.

use std::{
    net::{SocketAddr, TcpListener},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::jiff::Timestamp;
use kvfleet_harness::{cases, time_limit};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::sleep,
};

use crate::{
    convergence::converged,
    harness::{ApiRoute, Fleet},
    objects::{JsonExt, SECRET, TENANT},
    params::{seeded_rng, wait_timeout},
    run::TestRun,
    simulator::{
        FOREIGN,
        state::{PROD, SimState},
    },
};

const CONCURRENCY: usize = 16;
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);

/// Returns the operator's default memory limit.
fn chart_limit_mib() -> Result<f64> {
    let values: serde_json::Value = serde_yaml::from_str(include_str!("../../../charts/kvfleet/values.yaml"))?;
    let limit = values.pointer("/resources/limits/memory");
    let mib = limit.and_then(|limit| limit.as_str()?.strip_suffix("Mi"));
    Ok(mib.context("the chart's resources.limits.memory must be in Mi")?.parse()?)
}

/// Names of the measurements that exceeded their limit. All measurements are printed before the test fails.
#[derive(Default)]
struct Measurements(Vec<&'static str>);

impl Measurements {
    fn record(&mut self, name: &'static str, value: f64, limit: f64) {
        println!("{name}: {value:.2} (limit: {limit})");
        self.0.extend((time_limit::is_enforced() && value > limit).then_some(name));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn fleet_converges_and_writes_nothing_when_idle() -> Result<()> {
    let clusters = cases::scaled(4_u64);
    let tenants = 25 * clusters;
    let idle_time = Duration::from_secs(cases::scaled(3_u64).min(60));
    let fleet = Fleet::start_with(ApiRoute::Direct).await?;
    let mut measurements = Measurements::default();
    let operator = &fleet.operator;
    // No other test uses this address, so the port stays free across restarts.
    let metrics = TcpListener::bind("127.0.9.1:0")?.local_addr()?;
    operator.flags.lock().unwrap().push(format!("--metrics-listen={metrics}"));
    // The limits of the steady state are for 500 clusters and 10,000 tenants, and grow with a larger fleet.
    let scale = (clusters as f64 / 500.0).max(tenants as f64 / 10_000.0).max(1.0);

    create_foreign_objects(&fleet, cases::scaled(40_u64).min(5_000)).await?;
    // Restart, so that the initial lists include the foreign objects.
    operator.restart();
    sleep(idle_time / 6).await;
    measurements.record("idle among foreign objects, MiB resident", operator.memory_mib("VmRSS"), 20.0);

    let start = Instant::now();
    let since = now();
    let runs = stream::iter(0..clusters).map(|number| populate(&fleet, number, tenants / clusters));
    let runs: Vec<TestRun> = runs.buffer_unordered(CONCURRENCY).try_collect().await?;
    let elapsed = start.elapsed();
    let writes = fleet.plane.writes_since(&since)?.len();
    println!("{clusters} clusters and {tenants} tenants: Ready after {elapsed:.1?} and at least {writes} writes");
    ensure!(writes > 0, "the audit log does not show the operator's writes");
    for run in &runs {
        let is_counted = |state: &SimState| state.cluster()["status"]["tenants"] == state.all(TENANT).count();
        run.wait_for("status counts the tenants", &is_counted).await?;
    }
    runs[runs.len() - 1].fixed_point(converged).await?;

    let since = now();
    let cpu_before = operator.cpu_time();
    sleep(idle_time).await;
    measurements.record(
        "steady state, % of a core",
        100.0 * (operator.cpu_time() - cpu_before).div_duration_f64(idle_time),
        10.0 * scale,
    );
    measurements.record(
        "steady state, MiB resident",
        operator.memory_mib("VmRSS"),
        chart_limit_mib()?.min(100.0 * scale),
    );
    let writes = fleet.plane.writes_since(&since)?;
    println!("steady state, writes in {idle_time:?}: {} (limit: 0)", writes.len());

    let [cluster_p99, tenant_p99] = tokio::select! {
        latencies = latencies(&runs) => latencies?,
        error = scrape_periodically(metrics) => return Err(error),
    };
    measurements.record("KvCluster edit applied on members, p99, s", cluster_p99, 2.0);
    measurements.record("Tenant edit applied on members, p99, s", tenant_p99, 2.0);
    wait_until_reconciled(metrics, tenants).await?;
    measurements.record("peak, MiB resident", operator.memory_mib("VmHWM"), chart_limit_mib()?);

    let start = Instant::now();
    operator.restart();
    wait_until_reconciled(metrics, tenants).await?;
    println!("restart: all objects reconciled after {:.1?}", start.elapsed());
    measurements.record(
        "peak after a restart, MiB resident",
        operator.memory_mib("VmHWM"),
        chart_limit_mib()?,
    );
    for run in &runs {
        run.wait_until(&converged).await?;
    }
    ensure!(writes.is_empty(), "writes in steady state: {:#?}", &writes[..writes.len().min(10)]);
    ensure!(measurements.0.is_empty(), "limits exceeded: {:?}", measurements.0);
    Ok(())
}

async fn scrape(address: SocketAddr) -> Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let mut response = String::new();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

async fn scrape_periodically(address: SocketAddr) -> anyhow::Error {
    loop {
        match scrape(address).await {
            Ok(_) => sleep(SCRAPE_INTERVAL).await,
            Err(error) => return error,
        }
    }
}

/// Waits until the resync has seen every tenant, and the work queues are empty.
async fn wait_until_reconciled(address: SocketAddr, tenants: u64) -> Result<()> {
    let start = Instant::now();
    loop {
        // The port is closed while the operator starts.
        let text = scrape(address).await.unwrap_or_default();
        let series = |name| text.lines().filter(move |line| line.starts_with(name));
        let seen = series("kvfleet_tenant_used_keys{").count() as u64;
        let queued: Vec<_> = series("workqueue_depth{").filter(|line| !line.ends_with(" 0")).collect();
        if seen == tenants && queued.is_empty() {
            return Ok(());
        }
        ensure!(
            start.elapsed() < wait_timeout(),
            "{seen} of {tenants} tenants have metrics; queued: {queued:?}"
        );
        sleep((start.elapsed() / 2).clamp(Duration::from_millis(200), SCRAPE_INTERVAL)).await;
    }
}

fn now() -> String {
    format!("{:.6}", Timestamp::now())
}

/// Creates `count` Secrets and `count` ConfigMaps of 2 KiB each.
async fn create_foreign_objects(fleet: &Fleet, count: u64) -> Result<()> {
    let created = stream::iter(0..2 * count).map(|number| async move {
        let object = json!({
            "apiVersion": "v1", "kind": if number < count { "Secret" } else { "ConfigMap" }, "data": { "text": "abcd".repeat(512) },
            "metadata": { "name": format!("foreign-{number}"), "namespace": "default", "labels": { FOREIGN: "true" } },
        });
        fleet.plane.rest.create(&object).await.map(drop)
    });
    Ok(created.buffer_unordered(CONCURRENCY).try_collect().await?)
}

async fn populate(fleet: &Fleet, number: u64, tenants: u64) -> Result<TestRun<'_>> {
    let run = TestRun::new(fleet, number).await?;
    run.create_cluster().await?;
    run.wait_until(&converged).await?;
    let start = Instant::now();
    let run_ref = &run;
    // The quotas fit on the volumes, so that QuotasExceedStorage adds no late write.
    let spec = || json!({ "clusterRef": { "name": PROD }, "deletionPolicy": "Retain", "quota": { "storage": "64Ki" } });
    let created = stream::iter(0..tenants).map(|tenant| async move { run_ref.create(TENANT, &format!("t{tenant}"), spec()).await });
    created.buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
    run.wait_for("there are as many Secrets as Tenants", &|state| {
        state.objects[&SECRET].len() as u64 >= tenants
    })
    .await?;
    run.wait_until(&converged).await?;
    if number.is_multiple_of(50) {
        let elapsed = start.elapsed();
        let memory = fleet.operator.memory_mib("VmRSS");
        println!("cluster {number}: its {tenants} tenants are Ready after {elapsed:.1?}; {memory:.1} MiB resident");
    }
    Ok(run)
}

/// Returns the p99 latencies of KvCluster and Tenant edits in seconds, measured from before the edit is sent.
async fn latencies(runs: &[TestRun<'_>]) -> Result<[f64; 2]> {
    let mut rng = seeded_rng();
    let mut times = [Vec::new(), Vec::new()];
    for value in 200..200 + if time_limit::is_enforced() { 300 } else { 3 } {
        let run = &runs[rng.usize(..runs.len())];
        let start = Instant::now();
        run.edit_cluster(json!({ "limits": { "scanItems": value } })).await?;
        run.wait_for("the setting is applied", &|state| {
            state.groups[&0].settings.number("/settings/scanItems") == value
        })
        .await?;
        times[0].push(start.elapsed());
        let start = Instant::now();
        run.edit(TENANT, "t0", &json!({ "spec": { "quota": { "keys": value } } })).await?;
        run.wait_for("the quota is applied", &|state| {
            state.stored_tenant("t0").number("/config/limits/quotaKeys") == value
        })
        .await?;
        times[1].push(start.elapsed());
    }
    Ok(times.map(|mut times| {
        times.sort();
        times[(times.len() * 99).div_ceil(100) - 1].as_secs_f64()
    }))
}
