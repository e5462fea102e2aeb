//! What the operator costs: idle beside objects of others, and with a fleet, each cluster in a namespace of its own.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;
use tokio::time::sleep;

use crate::{
    expected::converged,
    fleet::{Fleet, Route},
    objects::{Json, SECRET, TENANT},
    run::Run,
    sizes::{has_bars, seeded, size},
    world::{FOREIGN, site::Site},
};

const SIDE_BY_SIDE: usize = 16;

/// The bars that were missed. All figures are printed before the test fails.
#[derive(Default)]
struct Figures(Vec<&'static str>);

impl Figures {
    fn note(&mut self, what: &'static str, figure: f64, bar: f64) {
        println!("{what}: {figure:.2} (bar: {bar})");
        self.0.extend((has_bars() && figure > bar).then_some(what));
    }
}

#[tokio::test]
async fn a_fleet_converges_and_costs_no_write_at_rest() -> Result<()> {
    let (clusters, tenants) = (size("KVFLEET_CLUSTERS", 4), size("KVFLEET_TENANTS", 20));
    ensure!(
        clusters > 0 && tenants >= clusters,
        "give at least one cluster, and one tenant for each"
    );
    let rest = Duration::from_secs(size("KVFLEET_REST_SECONDS", 3));
    let (fleet, mut figures) = (Fleet::start(Route::Direct).await?, Figures::default());
    let operator = &fleet.operator;

    add_foreign(&fleet, size("KVFLEET_FOREIGN", 20)).await?;
    // So that it meets them in its first lists.
    operator.kill();
    operator.start();
    sleep(rest / 6).await;
    figures.note("idle beside foreign objects, MiB resident", operator.mebibytes("VmRSS"), 20.0);

    let (begun, moment) = (Instant::now(), now());
    let runs = stream::iter(0..clusters).map(|number| populate(&fleet, number, (tenants + number) / clusters));
    let runs: Vec<Run> = runs.buffer_unordered(SIDE_BY_SIDE).try_collect().await?;
    let (took, writes) = (begun.elapsed(), fleet.plane.writes_since(&moment)?.len());
    println!("{clusters} clusters and {tenants} tenants: Ready after {took:.1?} and {writes} writes");
    ensure!(writes > 0, "the audit log does not show the operator's writes");
    for run in &runs {
        let is_counted = |site: &Site| site.cluster()["status"]["tenants"] == site.all(TENANT).count();
        run.until_so("status counts the tenants", &is_counted).await?;
    }
    runs[runs.len() - 1].fixed_point(converged).await?;

    let (moment, used) = (now(), operator.processor_time());
    sleep(rest).await;
    figures.note(
        "at rest, % of a core",
        100.0 * (operator.processor_time() - used).div_duration_f64(rest),
        10.0,
    );
    figures.note("at rest, MiB resident", operator.mebibytes("VmRSS"), 100.0);
    let writes = fleet.plane.writes_since(&moment)?;
    println!("at rest, writes in {rest:?}: {} (bar: 0)", writes.len());

    let [of_clusters, of_tenants] = latencies(&runs).await?;
    figures.note("edit of a KvCluster until its members have it, p99, s", of_clusters, 2.0);
    figures.note("edit of a Tenant until its members have it, p99, s", of_tenants, 2.0);
    println!("peak, MiB resident: {:.2}", operator.mebibytes("VmHWM"));
    for run in &runs {
        run.until(&converged).await?;
    }
    ensure!(writes.is_empty(), "writes at rest: {:#?}", &writes[..writes.len().min(10)]);
    ensure!(figures.0.is_empty(), "bars missed: {:?}", figures.0);
    Ok(())
}

fn now() -> String {
    format!("{:.6}", Timestamp::now())
}

/// So many Secrets, and as many ConfigMaps, of 2 KiB each.
async fn add_foreign(fleet: &Fleet, count: u64) -> Result<()> {
    let made = stream::iter(0..2 * count).map(|number| async move {
        let object = json!({
            "apiVersion": "v1", "kind": if number < count { "Secret" } else { "ConfigMap" }, "data": { "text": "abcd".repeat(512) },
            "metadata": { "name": format!("foreign-{number}"), "namespace": "default", "labels": { FOREIGN: "true" } },
        });
        fleet.plane.rest.create(&object).await.map(drop)
    });
    Ok(made.buffer_unordered(SIDE_BY_SIDE).try_collect().await?)
}

async fn populate(fleet: &Fleet, number: u64, tenants: u64) -> Result<Run<'_>> {
    let run = Run::new(fleet, number).await?;
    run.create_cluster().await?;
    run.until(&converged).await?;
    let (begun, place) = (Instant::now(), &run);
    let made = stream::iter(0..tenants).map(|tenant| async move { place.create_tenant(&format!("t{tenant}"), "Retain").await });
    made.buffer_unordered(SIDE_BY_SIDE).try_collect::<()>().await?;
    run.until_so("there are as many Secrets as Tenants", &|site| {
        site.objects[&SECRET].len() as u64 >= tenants
    })
    .await?;
    run.until(&converged).await?;
    if number.is_multiple_of(50) {
        println!("cluster {number}: its {tenants} tenants are Ready after {:.1?}", begun.elapsed());
    }
    Ok(run)
}

/// The 99th percentiles in seconds, from before the edit is sent.
async fn latencies(runs: &[Run<'_>]) -> Result<[f64; 2]> {
    let (mut random, mut times) = (seeded(), [Vec::new(), Vec::new()]);
    for value in 200..200 + if has_bars() { 100 } else { 3 } {
        let run = &runs[random.usize(..runs.len())];
        let begun = Instant::now();
        run.edit_cluster(json!({ "limits": { "scanItems": value } })).await?;
        run.until_so("the setting is put", &|site| {
            site.groups[&0].settings.number("/settings/scanItems") == value
        })
        .await?;
        times[0].push(begun.elapsed());
        let begun = Instant::now();
        run.edit(TENANT, "t0", &json!({ "spec": { "quota": { "keys": value } } })).await?;
        run.until_so("the quota is put", &|site| {
            site.stored_tenant("t0").number("/config/limits/quotaKeys") == value
        })
        .await?;
        times[1].push(begun.elapsed());
    }
    Ok(times.map(|mut times| {
        times.sort();
        times[(times.len() * 99).div_ceil(100) - 1].as_secs_f64()
    }))
}
