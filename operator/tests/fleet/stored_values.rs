//! Tests a KvCluster that was stored under the more permissive validation rules of an earlier release.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    fleet::{ApiRoute, Fleet},
    objects::{CLUSTER, JsonExt, POD, STS},
    run::TestRun,
    simulator::state::{PROD, SimState},
};

const CRD_PATH: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/kvclusters.kvfleet.dev";

/// Installs the CRD, and waits until the API server accepts or rejects a new invalid value, as `is_accepted` specifies.
async fn install_crd(run: &TestRun<'_>, crd: &Value, is_accepted: bool) -> Result<()> {
    let rest = &run.fleet.plane.rest;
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

#[tokio::test]
async fn stored_invalid_value_restarts_nothing_and_blocks_no_edit() -> Result<()> {
    let fleet = Fleet::start(ApiRoute::Proxied).await?;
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
    run.allow_deletion(POD);
    run.delete(CLUSTER, PROD).await
}
