//! Tests which edits restart the members and which do not.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{CLUSTER, JsonExt, STS},
    run::TestRun,
    simulator::state::{PROD, SimState},
};

/// The simulator fails the test if two voters are down at once.
#[tokio::test]
#[ignore = "slow"]
async fn kubectl_rollout_restart_restarts_each_member_once_within_the_window() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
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
#[ignore = "slow"]
async fn members_that_all_ask_for_a_restart_get_it_one_at_a_time() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    run.state
        .send_modify(|state| state.shrunk_pods = state.processes.keys().cloned().collect());
    run.wait_for("every member has restarted", &|state| state.starts >= 6).await?;
    run.fixed_point(converged).await?;
    let starts = run.state.borrow().starts;
    ensure!(starts == 6, "{starts} starts");
    Ok(())
}

#[tokio::test]
async fn equivalent_values_restart_no_member() -> Result<()> {
    let fleet = Fleet::start().await?;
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

const CRD_PATH: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/kvclusters.kvfleet.dev";

/// Installs the CRD, and waits until the API server accepts or rejects a new invalid value, as `is_accepted` specifies.
async fn install_crd(run: &TestRun<'_>, crd: &Value, is_accepted: bool) -> Result<()> {
    let rest = run.rest;
    rest.merge(CRD_PATH, &json!({ "spec": crd["spec"] })).await?;
    let path = format!("{}?dryRun=All", CLUSTER.path(&run.namespace, PROD));
    let probe = json!({ "spec": { "resources": { "limits": { "memory": "1m" } } } });
    for _ in 0..600 {
        if rest.call("PATCH", &path, &probe).await.is_ok() == is_accepted {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    bail!("the CRD did not take effect")
}

/// Tests a KvCluster that was stored under the more permissive validation rules of an earlier release.
#[tokio::test]
async fn stored_invalid_value_restarts_nothing_and_blocks_no_edit() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_tenant(&fleet, 0).await?;
    run.fixed_point(converged).await?;
    let [strict, ..] = kvfleet_crds::definition::all();
    let mut permissive = strict.clone();
    for field in ["image", "resources/properties/limits"] {
        let pointer = format!("/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/{field}");
        let schema = permissive.pointer_mut(&pointer).and_then(Value::as_object_mut).unwrap();
        schema.remove("x-kubernetes-validations");
    }
    install_crd(&run, &permissive, true).await?;
    run.edit_cluster(json!({ "resources": { "limits": { "memory": "512m" } }, "image": { "repository": "kvnode:dev" } }))
        .await?;
    install_crd(&run, &strict, false).await?;

    run.edit_cluster(json!({ "replicas": 5, "resources": { "limits": { "cpu": "2" } } }))
        .await?;
    let is_reported = |state: &SimState| {
        let mut conditions = state.cluster().items("/status/conditions");
        conditions.any(|condition| condition["reason"] == "InvalidSpec" && condition.text("/message").contains("resources.limits.memory"))
    };
    run.wait_for("the cluster has scaled out and reports the invalid field", &|state| {
        is_reported(state) && state.groups[&0].voters().count() == 5
    })
    .await?;
    let template = run.get(STS, "prod-s0")?["spec"]["template"].to_string();
    ensure!(!template.contains("512m") && !template.contains("kvnode:dev"), "{template}");
    ensure!(run.state.borrow().starts == 5, "a member was restarted");
    run.delete_cluster().await
}
