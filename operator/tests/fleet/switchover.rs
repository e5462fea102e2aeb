//! Tests `maintenance.switchover`.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt},
    run::TestRun,
    simulator::state::PROD,
};

#[tokio::test]
async fn switchover_is_refused_while_paused_and_otherwise_runs_once() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    let before = run.get(CLUSTER, PROD)?;
    let primary = before.text("/status/shards/0/primary");
    let term = before.number("/status/shards/0/term");

    run.edit_cluster(json!({ "maintenance": { "paused": true, "switchover": { "term": term } } }))
        .await?;
    run.wait_for_event("SwitchoverRefused", "paused").await?;
    run.edit_cluster(json!({ "maintenance": { "paused": false } })).await?;
    run.fixed_point(converged).await?;
    ensure!(run.get(CLUSTER, PROD)?.text("/status/shards/0/primary") == primary);

    run.edit_cluster(json!({ "maintenance": { "switchover": null } })).await?;
    run.wait_until(&converged).await?;
    run.edit_cluster(json!({ "maintenance": { "switchover": { "term": term } } }))
        .await?;
    run.wait_for_event("SwitchedOver", &format!("from {primary}")).await?;
    fleet.operator.restart();
    run.fixed_point(converged).await?;
    let after = run.get(CLUSTER, PROD)?;
    ensure!(after.text("/status/shards/0/primary") != primary);
    ensure!(after.number("/status/shards/0/term") == term + 1);
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    for reason in ["SwitchoverRefused", "SwitchedOver"] {
        let events = run.events(reason).await?;
        ensure!(events.len() == 1, "{events:#?}");
    }
    Ok(())
}
