//! Tests which edits restart the members and which do not.

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use crate::{
    convergence::converged,
    fleet::{ApiRoute, Fleet},
    objects::{CLUSTER, JsonExt, STS},
    run::TestRun,
    simulator::state::PROD,
};

/// The simulator fails the test if two voters are down at once.
#[tokio::test]
async fn kubectl_rollout_restart_restarts_each_member_once_within_the_window() -> Result<()> {
    let fleet = Fleet::start(ApiRoute::Proxied).await?;
    let run = TestRun::new(&fleet, 0).await?;
    run.create_cluster().await?;
    run.wait_until(&converged).await?;
    let closed_schedule = format!("0 {} * * *", (Timestamp::now().as_second() / 3_600 + 12) % 24);
    run.edit_cluster(json!({ "maintenance": { "window": { "schedule": closed_schedule, "duration": "1h" } } }))
        .await?;
    run.wait_until(&converged).await?;

    // The user's clock may be wrong.
    let annotations = json!({ "kubectl.kubernetes.io/restartedAt": "2001-01-01T00:00:00+01:00" });
    let restart = json!({ "spec": { "template": { "metadata": { "annotations": annotations } } } });
    run.edit(STS, "prod-s0", &restart).await?;
    run.wait_for_event("RestartRequested", "prod-s0").await?;
    run.wait_for("the restart waits for the window", &|state| {
        state
            .cluster()
            .at("/status/conditions")
            .to_string()
            .contains("waits for spec.maintenance.window")
    })
    .await?;
    ensure!(run.state.borrow().starts == 3, "a member was restarted outside the window");

    fleet.operator.kill();
    run.edit_cluster(json!({ "maintenance": { "window": null } })).await?;
    fleet.operator.start();
    run.fixed_point(converged).await?;
    let starts = run.state.borrow().starts;
    ensure!(starts == 6, "{starts} starts");
    let events = run.events("EditReverted").await?;
    ensure!(events.is_empty(), "{events:#?}");
    Ok(())
}

#[tokio::test]
async fn equivalent_values_restart_no_member() -> Result<()> {
    let fleet = Fleet::start(ApiRoute::Proxied).await?;
    let run = TestRun::new(&fleet, 0).await?;
    let spec = json!({ "storage": { "size": "1Gi" }, "resources": { "requests": { "cpu": "1000m" }, "limits": { "memory": "1Gi" } } });
    run.create(CLUSTER, PROD, spec).await?;
    run.fixed_point(converged).await?;
    let generation = run.get(STS, "prod-s0")?.generation();
    run.edit_cluster(json!({
        "resources": { "requests": { "cpu": 1 }, "limits": { "memory": "1024Mi" } },
        "replication": { "electionTimeout": "0s900ms", "compressAbove": 4096 },
    }))
    .await?;
    run.fixed_point(converged).await?;
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    ensure!(run.get(STS, "prod-s0")?.generation() == generation, "the StatefulSet was changed");

    run.edit_cluster(json!({ "resources": { "requests": { "cpu": 2 } } })).await?;
    run.fixed_point(converged).await?;
    ensure!(run.state.borrow().starts == 6, "a changed value was not rolled out");
    Ok(())
}
