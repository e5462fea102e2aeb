//! Tests the operator against an API server that fails, lags or is unavailable.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, stream};
use kvfleet_harness::{cases, time_limit};
use serde_json::json;

use crate::{
    convergence::converged,
    harness::{Fleet, proxy::Fault},
    objects::{POD, TENANT},
    params::seeded_rng,
    run::TestRun,
    workflows::{hibernated, run_scenario, with_baseline},
};

const CONCURRENCY: usize = 20;

#[test]
fn random_faults_lead_to_the_same_fixed_point() -> Result<()> {
    with_baseline(async {
        let fleet = Fleet::start().await?;
        let runs: usize = cases::scaled(4);
        fleet.proxy.faults.lock().unwrap().rng = Some(seeded_rng());
        // A failed run does not stop the others: failures are rare, and a second attempt would take just as long.
        let failed = stream::iter(0..runs)
            .map(|number| run_scenario(&fleet, number))
            .buffer_unordered(CONCURRENCY)
            .filter_map(|result| std::future::ready(result.err()))
            .inspect(|error| println!("{error:#}"))
            .count()
            .await;
        let injected = fleet.proxy.faults.lock().unwrap().injected.clone();
        println!("{runs} runs with faults {injected:?}");
        ensure!(failed == 0, "{failed} runs failed");
        ensure!(!injected.is_empty(), "no fault was injected");
        Ok(())
    })
}

/// The operator starts from stale lists that show a new cluster of three members, although it has grown to five.
#[tokio::test]
#[ignore = "slow"]
async fn cache_from_before_scale_out_stops_no_voter() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    fleet.operator.kill();
    run.create_cluster().await?;
    fleet.operator.start();
    run.wait_until(&converged).await?;
    run.edit_cluster(json!({ "replicas": 5 })).await?;
    run.wait_until(&converged).await?;
    let starts = run.state.borrow().starts;

    fleet.operator.kill();
    fleet.proxy.faults.lock().unwrap().forced = vec![Fault::StaleList, Fault::Delay];
    fleet.operator.start();
    run.edit_cluster(json!({ "logging": { "level": "debug" } })).await?;
    run.wait_until(&converged).await?;
    ensure!(
        fleet.proxy.faults.lock().unwrap().injected.contains_key(&Fault::StaleList),
        "no list was stale"
    );
    ensure!(run.state.borrow().starts == starts, "a member was restarted");
    Ok(())
}

/// The cluster is hibernated, so status fields that the operator dropped could not be recovered from the members.
#[tokio::test]
#[ignore = "slow"]
async fn cache_from_before_placement_keeps_tenant_status() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    fleet.operator.kill();
    run.create_cluster().await?;
    run.create_tenant("acme", "Retain").await?;
    fleet.operator.start();
    run.wait_until(&converged).await?;
    run.allow_deletion(POD);
    run.edit_cluster(json!({ "maintenance": { "hibernated": true } })).await?;
    run.fixed_point(hibernated).await?;

    fleet.operator.kill();
    fleet.proxy.faults.lock().unwrap().forced = vec![Fault::StaleList, Fault::Delay];
    fleet.operator.start();
    run.edit_tenant(json!({ "quota": { "keys": 7 } })).await?;
    run.wait_for("the edit is observed", &|state| {
        state.all(TENANT).all(|tenant| tenant["status"]["observedGeneration"] == 2)
    })
    .await?;
    run.fixed_point(hibernated).await?;
    let status = run.get(TENANT, "acme")?["status"].clone();
    ensure!(status["credentialsSecret"].is_string() && status["shard"] == 0, "{status}");
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn operator_catches_up_after_outage_without_restarts() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.create_tenant("leaving", "Retain").await?;
    run.wait_until(&converged).await?;
    let starts = run.state.borrow().starts;

    fleet.proxy.is_down.send_replace(true);
    run.state.send_modify(|state| state.groups.get_mut(&0).unwrap().elect_another());
    run.edit_cluster(json!({ "logging": { "level": "warn" } })).await?;
    run.delete(TENANT, "leaving").await?;
    run.create_tenant("coming", "Retain").await?;
    // Even the default outage outlasts the Lease.
    let outage = Duration::from_secs(cases::scaled(15));
    tokio::time::sleep(outage).await;
    ensure!(
        !run.state.borrow().stored_tenant("coming").is_object(),
        "the operator was not disconnected"
    );
    fleet.proxy.is_down.send_replace(false);

    let recovered_at = Instant::now();
    run.wait_until(&converged).await?;
    println!("converged {:.1?} after an outage of {outage:?}", recovered_at.elapsed());
    ensure!(run.state.borrow().starts == starts, "a member was restarted");
    ensure!(
        !time_limit::is_enforced() || recovered_at.elapsed() <= Duration::from_secs(30),
        "convergence took more than 30 s"
    );
    Ok(())
}
