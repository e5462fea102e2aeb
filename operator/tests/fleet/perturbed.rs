//! An API server that fails, lags, and is away.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, stream};
use serde_json::json;

use crate::{
    expected::converged,
    fleet::{Fleet, Route},
    life::{beside_undisturbed, hibernated, live},
    objects::{POD, TENANT},
    rig::faults::Fault,
    run::Run,
    sizes::{has_bars, seeded, size},
};

const SIDE_BY_SIDE: usize = 20;

#[test]
fn faults_of_the_api_server_lead_to_the_same_fixed_point() -> Result<()> {
    beside_undisturbed(async {
        let (fleet, runs) = (Fleet::start(Route::Proxied).await?, size("KVFLEET_RUNS", 4));
        fleet.proxy.faults.lock().unwrap().random = Some(seeded());
        // One that fails stops no other: failures are rare, and a second attempt takes as long.
        let failed = stream::iter(0..usize::try_from(runs)?)
            .map(|number| live(&fleet, number))
            .buffer_unordered(SIDE_BY_SIDE)
            .filter_map(|ended| std::future::ready(ended.err()))
            .inspect(|error| println!("{error:#}"))
            .count()
            .await;
        let drawn = fleet.proxy.faults.lock().unwrap().drawn.clone();
        println!("{runs} runs under {drawn:?}");
        ensure!(failed == 0, "{failed} runs failed");
        ensure!(!drawn.is_empty(), "there was no fault");
        Ok(())
    })
}

/// The operator starts with the lists of a new cluster of three, which has five members by now.
#[tokio::test]
async fn a_cache_from_before_a_scale_out_stops_no_voter() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::new(&fleet, 0).await?;
    fleet.operator.kill();
    run.create_cluster().await?;
    fleet.operator.start();
    run.until(&converged).await?;
    run.edit_cluster(json!({ "replicas": 5 })).await?;
    run.until(&converged).await?;
    let starts = run.site.borrow().starts;

    fleet.operator.kill();
    fleet.proxy.faults.lock().unwrap().certain = vec![Fault::StaleList, Fault::Delay];
    fleet.operator.start();
    run.edit_cluster(json!({ "logging": { "level": "debug" } })).await?;
    run.until(&converged).await?;
    ensure!(
        fleet.proxy.faults.lock().unwrap().drawn.contains_key(&Fault::StaleList),
        "no list was stale"
    );
    ensure!(run.site.borrow().starts == starts, "a member was restarted");
    Ok(())
}

/// No member can be asked, so what the status has lost does not come back.
#[tokio::test]
async fn a_cache_from_before_a_tenant_was_placed_takes_nothing_from_its_status() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::new(&fleet, 0).await?;
    fleet.operator.kill();
    run.create_cluster().await?;
    run.create_tenant("acme", "Retain").await?;
    fleet.operator.start();
    run.until(&converged).await?;
    run.give_up(POD);
    run.edit_cluster(json!({ "maintenance": { "hibernated": true } })).await?;
    run.fixed_point(hibernated).await?;

    fleet.operator.kill();
    fleet.proxy.faults.lock().unwrap().certain = vec![Fault::StaleList, Fault::Delay];
    fleet.operator.start();
    run.edit(TENANT, "acme", &json!({ "spec": { "quota": { "keys": 7 } } })).await?;
    run.until_so("the edit is seen", &|site| {
        site.all(TENANT).all(|tenant| tenant["status"]["observedGeneration"] == 2)
    })
    .await?;
    run.fixed_point(hibernated).await?;
    let status = run.get(TENANT, "acme")?["status"].clone();
    ensure!(status["credentialsSecret"].is_string() && status["shard"] == 0, "{status}");
    Ok(())
}

#[tokio::test]
async fn what_happened_in_an_outage_is_caught_up_without_a_restart() -> Result<()> {
    let fleet = Fleet::start(Route::Proxied).await?;
    let run = Run::serving(&fleet, 0).await?;
    run.create_tenant("leaving", "Retain").await?;
    run.until(&converged).await?;
    let starts = run.site.borrow().starts;

    fleet.proxy.is_down.send_replace(true);
    run.site.send_modify(|site| site.groups.get_mut(&0).unwrap().elect_another());
    run.edit_cluster(json!({ "logging": { "level": "warn" } })).await?;
    run.delete(TENANT, "leaving").await?;
    run.create_tenant("coming", "Retain").await?;
    // Even the short form outlasts the Lease.
    let outage = Duration::from_secs(size("KVFLEET_OUTAGE_SECONDS", 15));
    tokio::time::sleep(outage).await;
    ensure!(
        !run.site.borrow().stored_tenant("coming").is_object(),
        "the operator was not cut off"
    );
    fleet.proxy.is_down.send_replace(false);

    let back = Instant::now();
    run.until(&converged).await?;
    println!("converged {:.1?} after an outage of {outage:?}", back.elapsed());
    ensure!(run.site.borrow().starts == starts, "a member was restarted");
    ensure!(!has_bars() || back.elapsed() <= Duration::from_secs(30), "the bar is 30 s");
    Ok(())
}
