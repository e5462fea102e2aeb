//! Tests that the operator does not mistake an admission webhook's changes to pods and StatefulSets for the desired state.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    convergence::converged,
    harness::{
        Fleet,
        webhook::{self, MIRROR},
    },
    objects::{JsonExt, POD},
    run::TestRun,
};

async fn assert_undisturbed(run: &TestRun<'_>) -> Result<()> {
    run.fixed_point(converged).await?;
    let pod = run.get(POD, "prod-s0-0")?;
    ensure!(pod.text("/spec/containers/0/image").starts_with(MIRROR), "the webhook did not run");
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    let image = run.state.borrow().cluster().text("/status/shards/0/image").to_owned();
    ensure!(image == "example.org/kvnode:1.0.0", "status reports the image {image}");
    for reason in ["UpgradeAvailable", "EditReverted"] {
        let events = run.events(reason).await?;
        ensure!(events.is_empty(), "{events:#?}");
    }
    Ok(())
}

#[tokio::test]
async fn mutating_webhook_restarts_no_member() -> Result<()> {
    let fleet = Fleet::start().await?;
    let runs = [TestRun::new(&fleet, 0).await?, TestRun::new(&fleet, 1).await?];
    webhook::start(&fleet.plane.rest, &runs[1].namespace).await?;
    for run in &runs {
        run.create_cluster().await?;
    }
    for run in &runs {
        assert_undisturbed(run).await?;
    }

    // Pods created by an earlier operator release have no image annotation.
    fleet.operator.kill();
    for run in &runs {
        for pod in ["prod-s0-0", "prod-s0-1", "prod-s0-2"] {
            let change = json!({ "metadata": { "annotations": { "kvfleet.dev/image": null } } });
            run.edit(POD, pod, &change).await?;
        }
        run.edit_cluster(json!({ "logging": { "level": "debug" } })).await?;
    }
    fleet.operator.start();
    for run in &runs {
        assert_undisturbed(run).await?;
    }
    Ok(())
}
