//! Tests the TLS mode, the requests and the priority of a cluster that sets none, and that members obey the rules of their namespace.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    convergence::converged,
    harness::Fleet,
    lost_status::wait_for_reconciles,
    objects::{CLUSTER, JsonExt, ObjectKind, POD, SECRET, STS},
    run::TestRun,
    simulator::{certificates::file, state::PROD},
};

const MEMBER: &str = "prod-s0-0";
const RESOURCES: &str = "/spec/containers/0/resources";
const LIMIT_RANGE: ObjectKind = ObjectKind {
    version: "v1",
    name: "LimitRange",
};
const QUOTA: ObjectKind = ObjectKind {
    version: "v1",
    name: "ResourceQuota",
};

/// Creates a cluster of one member with these additional fields, and a Tenant.
async fn start(run: &TestRun<'_>, mut spec: Value) -> Result<()> {
    spec["replicas"] = json!(1);
    spec["storage"] = json!({ "size": "1Gi" });
    run.create(CLUSTER, PROD, spec).await?;
    run.create_tenant("acme", "Delete").await?;
    run.wait_until(&converged).await
}

/// Creates an object of a kind that the simulator does not watch.
async fn create_rule(run: &TestRun<'_>, kind: ObjectKind, spec: Value) -> Result<()> {
    let metadata = json!({ "name": "team", "namespace": run.namespace });
    let object = json!({ "apiVersion": kind.version, "kind": kind.name, "metadata": metadata, "spec": spec });
    run.rest.create(&object).await?;
    Ok(())
}

/// Returns the schemes of `endpoint` and `tlsEndpoint` in the Tenant's Secret.
fn schemes(run: &TestRun<'_>) -> Result<[String; 2]> {
    let secret = run.get(SECRET, "acme-kv-credentials")?;
    Ok(["endpoint", "tlsEndpoint"].map(|key| file(&secret["data"], key).split(':').next().unwrap().to_owned()))
}

#[tokio::test]
async fn new_cluster_encrypts_and_an_existing_one_keeps_its_mode() -> Result<()> {
    let fleet = Fleet::start().await?;
    let cases = [
        (json!({}), ["http", "https"]),
        (json!({ "service": { "type": "LoadBalancer" } }), ["https", "https"]),
        (json!({ "tls": { "mode": "Off" } }), ["http", ""]),
    ];
    for (number, (spec, expected)) in (0..).zip(cases) {
        let run = TestRun::new(&fleet, number).await?;
        start(&run, spec.clone()).await?;
        ensure!(schemes(&run)? == expected, "{spec}: {:?}", schemes(&run)?);

        // Neither field decides the mode of an existing cluster, which then loses its status.
        run.edit_cluster(json!({ "tls": null, "service": null })).await?;
        run.wait_until(&converged).await?;
        ensure!(schemes(&run)? == expected, "{spec} without its fields: {:?}", schemes(&run)?);
        run.restore_namespace().await?;
        run.wait_until(&converged).await?;
        ensure!(schemes(&run)? == expected, "{spec} after a restore: {:?}", schemes(&run)?);
    }
    Ok(())
}

#[tokio::test]
async fn new_cluster_gets_requests_and_priority_and_an_earlier_one_keeps_its_own() -> Result<()> {
    let fleet = Fleet::start().await?;
    let class = json!({ "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": { "name": "store" }, "value": 7 });
    fleet.plane.rest.create(&class).await?;
    fleet.operator.flags.lock().unwrap().push("--node-priority-class=store".to_owned());
    fleet.operator.restart();
    let run = TestRun::new(&fleet, 0).await?;
    start(&run, json!({})).await?;
    let pod = run.get(POD, MEMBER)?;
    ensure!(
        *pod.at(RESOURCES) == json!({ "requests": { "cpu": "100m", "memory": "512Mi" } }),
        "{pod}"
    );
    ensure!(pod["spec"]["priority"] == 7, "{pod}");

    // An earlier operator records no defaults.
    fleet.operator.kill();
    let unmarked = json!({ "metadata": { "annotations": { "kvfleet.dev/pod-defaults": null } } });
    run.edit(POD, MEMBER, &unmarked).await?;
    run.edit(STS, "prod-s0", &json!({ "spec": { "template": unmarked } })).await?;
    let status = format!("{}/status", CLUSTER.path(&run.namespace, PROD));
    run.rest.merge(&status, &json!({ "status": { "podDefaults": null } })).await?;
    fleet.operator.start();
    wait_for_reconciles(&run).await?;
    run.wait_until(&converged).await?;
    let template = run.get(STS, "prod-s0")?["spec"]["template"].clone();
    ensure!(
        *template.at(RESOURCES) == json!({ "requests": { "cpu": "20m", "memory": "64Mi" } }),
        "{template}"
    );
    ensure!(template["spec"]["priorityClassName"].is_null(), "{template}");
    ensure!(run.state.borrow().starts == 1, "a member was restarted");

    run.edit_cluster(json!({ "priorityClassName": "missing" })).await?;
    run.wait_for("a stuck rollout or an eviction", &|state| {
        let is_evicted = state.get(POD, MEMBER).is_none_or(|current| current.uid() != pod.uid());
        is_evicted || state.get(CLUSTER, PROD).is_some_and(|cluster| cluster.has_reason("RolloutStuck"))
    })
    .await?;
    ensure!(run.get(POD, MEMBER)?.uid() == pod.uid(), "the member was evicted");
    run.wait_for_degraded("RolloutStuck", "the PriorityClass missing does not exist")
        .await
}

#[tokio::test]
async fn existing_cluster_is_exposed_only_with_a_tls_mode() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    start(&run, json!({})).await?;
    let service = json!({ "type": "NodePort" });
    let result = run.edit_cluster(json!({ "service": service })).await;
    assert!(result.is_err_and(|error| format!("{error:#}").contains("while tls.mode is unset")));
    run.edit_cluster(json!({ "service": service, "tls": { "mode": "Required" } })).await
}

#[tokio::test]
async fn members_fit_the_limit_range_and_report_a_low_limit() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::new(&fleet, 0).await?;
    let range = json!({ "type": "Container", "min": { "cpu": "150m" }, "default": { "memory": "128Mi" } });
    create_rule(&run, LIMIT_RANGE, json!({ "limits": [range] })).await?;
    start(&run, json!({})).await?;
    let pod = run.get(POD, MEMBER)?;
    let expected = json!({ "requests": { "cpu": "150m", "memory": "512Mi" }, "limits": { "memory": "512Mi" } });
    ensure!(*pod.at(RESOURCES) == expected, "{pod}");
    ensure!(!run.get(CLUSTER, PROD)?.has_reason("MemoryLimitLow"));

    let run = TestRun::new(&fleet, 1).await?;
    let range = json!({ "type": "Container", "max": { "memory": "256Mi" } });
    create_rule(&run, LIMIT_RANGE, json!({ "limits": [range] })).await?;
    start(&run, json!({})).await?;
    run.wait_for_event("MemoryLimitLow", "a LimitRange limits the members' memory to 256Mi")
        .await
}

#[tokio::test]
async fn member_is_not_evicted_while_a_quota_forbids_its_replacement() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    create_rule(&run, QUOTA, json!({ "hard": { "requests.cpu": "300m" } })).await?;
    let quota = QUOTA.path(&run.namespace, "team");
    // The quota controller would write the same.
    let amounts = json!({ "requests.cpu": "300m" });
    let status = json!({ "status": { "hard": amounts, "used": amounts } });
    run.rest.merge(&format!("{quota}/status"), &status).await?;

    run.edit_cluster(json!({ "resources": { "requests": { "cpu": "200m" } } })).await?;
    run.wait_for_degraded(
        "RolloutStuck",
        "the ResourceQuota team allows 300m of requests.cpu, but 600m are needed",
    )
    .await?;
    ensure!(run.state.borrow().starts == 3, "a member was restarted");

    // A pod that is lost meanwhile returns from the last good template.
    run.delete(POD, "prod-s0-2").await?;
    run.wait_for("the pod is back", &|state| state.starts == 4).await?;

    run.rest.call("DELETE", &quota, &json!({})).await?;
    run.wait_until(&converged).await?;
    ensure!(run.get(POD, MEMBER)?.at(RESOURCES)["requests"]["cpu"] == "200m");
    Ok(())
}
