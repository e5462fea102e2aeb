//! Tests what status reports while reconciliation is blocked, and what the operator repairs. The API server is real, but has no kubelet and
//! no controllers: the tests simulate garbage collection, pod status and warning events.
//!
//! Tests that need running members are in `e2e`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::{
    admissionregistration::v1::{ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding},
    apps::v1::StatefulSet,
    core::v1::{Event, Pod, ResourceQuota, Secret, Service},
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, PostParams},
};
use kvfleet_crds::{
    KvCluster, Tenant,
    conditions::{ConditionType, find},
    names::FINALIZER_TENANT_DATA,
};
use kvfleet_identity::{Pair, Signer};
use serde_json::{Value, json};

use crate::{
    env::{OperatorHandle, TestEnv, claim_labels, member_labels},
    time_limit,
};

/// Starts an environment with an operator. Its timeout exceeds the 30 s after which a persistent error sets `Degraded` and Secrets are read
/// again.
async fn start_env() -> Result<(TestEnv, OperatorHandle)> {
    let mut env = TestEnv::new("status").await?;
    env.timeout = Duration::from_secs(75);
    let operator = env.start_operator();
    Ok((env, operator))
}

impl TestEnv {
    async fn secret(&self, name: &str, key: &str) -> Result<String> {
        let secret = self.api::<Secret>().get(name).await?;
        text(&secret, key).with_context(|| format!("{name} has no {key}"))
    }

    /// Creates the PVCs of three members, as the StatefulSet controller would.
    async fn create_claims(&self, cluster_id: &str) -> Result<()> {
        for name in ["data-prod-s0-0", "data-prod-s0-1", "data-prod-s0-2"] {
            self.create_claim(name, claim_labels(cluster_id)).await?;
        }
        Ok(())
    }

    /// Creates a member's pod with this spec hash and status. The labels are added last, so that the operator never sees the pod without a
    /// status.
    async fn create_pod(&self, name: &str, spec_hash: &str, status: Value) -> Result<Pod> {
        let metadata = json!({ "name": name, "annotations": { "kvfleet.dev/spec-hash": spec_hash } });
        let spec = json!({ "containers": [{ "name": "kvnode", "image": "example.org/kvnode:1.0.0" }] });
        self.create::<Pod>(json!({ "metadata": metadata, "spec": spec })).await?;
        self.edit_status::<Pod>(name, status).await?;
        self.edit(name, json!({ "metadata": { "labels": member_labels() } })).await
    }
}

fn text(secret: &Secret, key: &str) -> Option<String> {
    String::from_utf8(secret.data.as_ref()?.get(key)?.0.clone()).ok()
}

fn condition(cluster: &KvCluster, type_: ConditionType) -> (String, Option<i64>) {
    let status = cluster.status.as_ref().unwrap();
    let condition = find(&status.conditions, type_).unwrap();
    (condition.status.clone(), condition.observed_generation)
}

#[tokio::test]
async fn quota_rejection_is_reported_and_degrades_if_it_persists() -> Result<()> {
    let (env, operator) = start_env().await?;
    env.create_forming_cluster(json!({})).await?;
    let zero_quota = json!({ "services.loadbalancers": "0" });
    let quota = json!({ "metadata": { "name": "q" }, "spec": { "hard": zero_quota } });
    env.create::<ResourceQuota>(quota).await?;
    // Simulate the ResourceQuota controller.
    let quota_status = json!({ "hard": zero_quota, "used": zero_quota });
    env.edit_status::<ResourceQuota>("q", quota_status).await?;
    let load_balancer = json!({ "spec": { "service": { "type": "LoadBalancer" }, "tls": { "mode": "Optional" } } });
    let edited: KvCluster = env.edit("prod", load_balancer).await?;

    let fragments = ["exceeded quota: q"];
    let cluster = env.wait_for_cluster(ConditionType::PROGRESSING, "Applying", &fragments).await?;
    ensure!(condition(&cluster, ConditionType::READY) == ("False".to_owned(), edited.metadata.generation));
    ensure!(
        condition(&cluster, ConditionType::DEGRADED).0 == "False",
        "the error may be transient"
    );
    let cluster = env.wait_for_cluster(ConditionType::DEGRADED, "ApplyFailed", &fragments).await?;
    ensure!(condition(&cluster, ConditionType::PROGRESSING).0 == "True");

    env.delete::<ResourceQuota>("q").await?;
    env.wait_for_cluster(ConditionType::DEGRADED, "Healthy", &[]).await?;
    let service = env.api::<Service>().get("prod").await?;
    ensure!(
        service.spec.unwrap().type_.as_deref() == Some("LoadBalancer"),
        "the apply must be retried"
    );
    operator.stop().await
}

/// A reconcile that fails early still writes the cause to status.
#[tokio::test]
async fn failed_tenant_update_is_reported_in_status() -> Result<()> {
    let (env, operator) = start_env().await?;
    let name = format!("{}-no-finalizers", env.namespace);
    let policies: Api<ValidatingAdmissionPolicy> = Api::all(env.client.clone());
    let bindings: Api<ValidatingAdmissionPolicyBinding> = Api::all(env.client.clone());
    let policy = serde_json::from_value(json!({ "metadata": { "name": name }, "spec": {
        "matchConstraints": { "resourceRules": [{ "apiGroups": ["kvfleet.dev"], "apiVersions": ["*"], "operations": ["UPDATE"], "resources": ["tenants"] }] },
        "validations": [{ "expression": "!has(object.metadata.finalizers)", "reason": "Forbidden", "message": "no finalizers here" }],
    } }))?;
    policies.create(&PostParams::default(), &policy).await?;
    let this_namespace = json!({ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": env.namespace } } });
    let spec = json!({ "policyName": name, "validationActions": ["Deny"], "matchResources": this_namespace });
    let binding = serde_json::from_value(json!({ "metadata": { "name": name }, "spec": spec }))?;
    bindings.create(&PostParams::default(), &binding).await?;
    // The API server takes a moment to enforce a policy.
    let mut enforced = false;
    for attempt in 0..300 {
        let probe = format!("probe-{attempt}");
        env.create_tenant(&probe, &[], json!({})).await?;
        let change = json!({ "metadata": { "finalizers": ["example.org/x"] } });
        if env.edit::<Tenant>(&probe, change).await.is_err() {
            enforced = true;
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(enforced, "the policy is not enforced");
    env.create_tenant("acme", &[], json!({ "deletionPolicy": "Delete" })).await?;
    let fragments = ["no finalizers here"];
    env.wait_for_tenant(ConditionType::READY, "ApplyFailed", &fragments).await?;
    bindings.delete(&name, &DeleteParams::default()).await?;
    policies.delete(&name, &DeleteParams::default()).await?;
    env.wait_for_tenant(ConditionType::READY, "ClusterNotFound", &[]).await?;
    operator.stop().await
}

#[tokio::test]
async fn mismatched_keys_are_repaired_and_foreign_signing_key_is_reported() -> Result<()> {
    let (env, operator) = start_env().await?;
    env.create_forming_cluster(json!({})).await?;
    let published = env.secret("prod-jwt", "jwks.json").await?;
    let signing_key = env.secret("prod-jwt", "signing-key.pem").await?;
    for (name, key) in [
        ("prod-operator-tls", "tls.key"),
        ("prod-peer-tls", "tls.key"),
        ("prod-jwt", "jwks.json"),
    ] {
        env.edit::<Secret>(name, json!({ "stringData": { key: "x" } })).await?;
    }
    for name in ["prod-operator-tls", "prod-peer-tls"] {
        let is_valid = |secret: Option<&Secret>| {
            let pair = secret.and_then(|secret| Some((text(secret, "tls.crt")?, text(secret, "tls.key")?)));
            pair.is_some_and(|(certificate, key)| Pair { certificate, key }.belongs_together())
        };
        env.wait_for(name, "repaired", is_valid).await?;
    }
    let is_republished = |secret: Option<&Secret>| secret.and_then(|secret| text(secret, "jwks.json")) == Some(published.clone());
    env.wait_for("prod-jwt", "published again", is_republished).await?;
    ensure!(env.secret("prod-jwt", "signing-key.pem").await? == signing_key);

    let other = json!({ "stringData": { "signing-key.pem": Signer::generate()? } });
    env.edit::<Secret>("prod-jwt", other).await?;
    env.wait_for_cluster(ConditionType::DEGRADED, "SecretLost", &["prod-jwt"]).await?;
    let kept = env.secret("prod-jwt", "jwks.json").await?;
    ensure!(kept == published, "the members' verification keys must not change");
    operator.stop().await
}

/// Returns a predicate for a Secret that is owned by three PVCs and controlled by the KvCluster `uid`.
fn owned_by_claims(uid: &str) -> impl Fn(Option<&Secret>) -> bool + Send + Sync {
    move |secret: Option<&Secret>| {
        let owners = secret.map(|secret| secret.owner_references().to_vec()).unwrap_or_default();
        let claims = owners
            .iter()
            .filter(|owner| owner.kind == "PersistentVolumeClaim" && owner.controller.is_none());
        claims.count() == 3 && owners.iter().any(|owner| owner.uid == uid && owner.controller == Some(true)) && owners.len() == 4
    }
}

/// The user may delete the KvCluster next. A corrupt CA must not cause the signing key to be deleted with it.
#[tokio::test]
async fn corrupt_ca_is_reported_and_claims_still_own_both_keys() -> Result<()> {
    let (env, operator) = start_env().await?;
    let id = env.create_forming_cluster(json!({})).await?.uid().unwrap();
    let corruption = json!({ "stringData": { "tls.key": "x" } });
    env.edit::<Secret>("prod-ca", corruption).await?;
    env.create_claims(&id).await?;
    env.wait_for_cluster(ConditionType::DEGRADED, "SecretLost", &["prod-ca"]).await?;
    for name in ["prod-jwt", "prod-ca"] {
        env.wait_for(name, "owned by the claims", owned_by_claims(&id)).await?;
    }
    ensure!(
        env.secret("prod-ca", "tls.key").await? == "x",
        "the corrupt key must not be overwritten"
    );
    operator.stop().await
}

#[tokio::test]
async fn signing_key_and_ca_live_as_long_as_the_volumes() -> Result<()> {
    let (env, operator) = start_env().await?;
    let id = env.create_forming_cluster(json!({})).await?.uid().unwrap();
    env.create_claims(&id).await?;
    let kept = ["prod-jwt", "prod-ca"];
    for name in kept {
        env.wait_for(name, "owned by the claims", owned_by_claims(&id)).await?;
    }
    let signing_key = env.secret("prod-jwt", "signing-key.pem").await?;
    let ca_key = env.secret("prod-ca", "tls.key").await?;

    env.delete::<KvCluster>("prod").await?;
    // Simulate the garbage collector: Secrets that only the KvCluster owned are deleted. Those that the PVCs also own keep the stale owner
    // reference for a while.
    env.delete::<Secret>("prod-peer-tls").await?;
    env.delete::<Secret>("prod-operator-tls").await?;
    let new_uid = env.create_cluster(json!({})).await?.uid().unwrap();
    for name in kept {
        env.wait_for(name, "adopted again", owned_by_claims(&new_uid)).await?;
    }
    ensure!(env.secret("prod-jwt", "signing-key.pem").await? == signing_key);
    ensure!(env.secret("prod-ca", "tls.key").await? == ca_key);
    operator.stop().await
}

#[tokio::test]
async fn secret_of_another_cluster_is_neither_used_nor_overwritten() -> Result<()> {
    let (env, operator) = start_env().await?;
    let labels = json!({ "app.kubernetes.io/managed-by": "kvfleet-operator", "kvfleet.dev/cluster-id": "another" });
    let secret = json!({ "metadata": { "name": "prod-ca", "labels": labels }, "stringData": { "tls.key": "x" } });
    let secret: Secret = env.create(secret).await?;
    env.create_cluster(json!({})).await?;
    let fragments = ["belongs to the data of cluster another"];
    env.wait_for_cluster(ConditionType::DEGRADED, "SecretLost", &fragments).await?;
    ensure!(env.api::<Secret>().get("prod-ca").await?.resource_version() == secret.resource_version());
    operator.stop().await
}

#[tokio::test]
async fn outdated_pods_that_were_never_ready_are_recreated() -> Result<()> {
    let (env, operator) = start_env().await?;
    env.create_forming_cluster(json!({})).await?;
    let template = env.api::<StatefulSet>().get("prod-s0").await?.spec.unwrap().template;
    let current_hash = template.metadata.unwrap().annotations.unwrap()["kvfleet.dev/spec-hash"].clone();
    let unschedulable =
        json!({ "conditions": [{ "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no node fits" }] });
    // This pod was ready for some minutes, so it may hold data that the group depends on.
    let once_ready = json!({ "startTime": "2026-01-01T00:00:00Z", "phase": "Running", "conditions": [
        { "type": "Ready", "status": "False", "lastTransitionTime": "2026-01-01T00:09:00Z" }] });
    env.create_pod("prod-s0-0", "earlier", once_ready).await?;
    env.create_pod("prod-s0-1", &current_hash, unschedulable.clone()).await?;
    env.create_pod("prod-s0-2", "earlier", unschedulable).await?;
    env.wait_for_deletion::<Pod>("prod-s0-2").await?;
    // Status reports why the pod with the current spec is blocked.
    let fragments = ["prod-s0-1: it cannot be scheduled: Unschedulable: no node fits"];
    env.wait_for_cluster(ConditionType::DEGRADED, "PodBlocked", &fragments).await?;
    for name in ["prod-s0-0", "prod-s0-1"] {
        ensure!(env.api::<Pod>().get(name).await?.metadata.deletion_timestamp.is_none(), "{name}");
    }
    operator.stop().await
}

#[tokio::test]
async fn pod_creation_failure_is_copied_from_statefulset_event() -> Result<()> {
    let (env, operator) = start_env().await?;
    env.create_forming_cluster(json!({})).await?;
    let set = env.api::<StatefulSet>().get("prod-s0").await?;
    let note = "create Pod prod-s0-0 in StatefulSet prod-s0 failed error: pods \"prod-s0-0\" is forbidden: failed quota: q: must specify limits.cpu";
    let now = k8s_openapi::jiff::Timestamp::now().to_string();
    let event = json!({
        "metadata": { "name": "prod-s0.1" }, "type": "Warning", "reason": "FailedCreate", "message": note, "lastTimestamp": now,
        "involvedObject": { "apiVersion": "apps/v1", "kind": "StatefulSet", "namespace": env.namespace, "name": "prod-s0", "uid": set.uid() },
    });
    env.create::<Event>(event).await?;
    let start = std::time::Instant::now();
    let fragments = ["prod-s0-0, prod-s0-1, prod-s0-2: create Pod prod-s0-0", "limits.cpu"];
    env.wait_for_cluster(ConditionType::DEGRADED, "PodBlocked", &fragments).await?;
    time_limit::check("PodBlocked in status", start.elapsed(), Duration::from_secs(10));
    operator.stop().await
}

#[tokio::test]
async fn pause_only_renews_certificates_and_reports_pending_changes() -> Result<()> {
    let (env, operator) = start_env().await?;
    env.create_forming_cluster(json!({})).await?;
    env.create_tenant("acme", &[], json!({ "deletionPolicy": "Delete" })).await?;
    let has_finalizer = |tenant: Option<&Tenant>| {
        tenant.is_some_and(|tenant| tenant.finalizers().iter().any(|finalizer| finalizer == FINALIZER_TENANT_DATA))
    };
    env.wait_for("acme", "with its finalizer", has_finalizer).await?;
    // Mark the shard as formed: only then is there data to delete.
    let formed = json!({ "shards": [{ "index": 0, "formation": "Formed" }] });
    env.edit_status::<KvCluster>("prod", formed).await?;

    env.edit_cluster(json!({ "maintenance": { "paused": true }, "replicas": 5, "service": { "annotations": { "example.org/x": "y" } } }))
        .await?;
    let fragments = ["StatefulSet prod-s0, Service prod"];
    let cluster = env.wait_for_cluster(ConditionType::PROGRESSING, "Paused", &fragments).await?;
    ensure!(condition(&cluster, ConditionType::READY).0 == "False");
    let paused = ["maintenance.paused"];
    env.wait_for_tenant(ConditionType::ACCEPTED, "ClusterPaused", &paused).await?;

    let corruption = json!({ "stringData": { "tls.key": "x" } });
    env.edit::<Secret>("prod-operator-tls", corruption).await?;
    let is_renewed = |secret: Option<&Secret>| secret.and_then(|secret| text(secret, "tls.key")).is_some_and(|key| key != "x");
    env.wait_for("prod-operator-tls", "renewed", is_renewed).await?;
    ensure!(env.api::<StatefulSet>().get("prod-s0").await?.spec.unwrap().replicas == Some(3));

    env.delete::<Tenant>("acme").await?;
    env.wait_for_tenant(ConditionType::READY, "Deleting", &paused).await?;
    let live = env.api::<Tenant>().get_opt("acme").await?;
    ensure!(has_finalizer(live.as_ref()), "the finalizer must stay while the data exists");

    env.edit_cluster(json!({ "maintenance": { "paused": false } })).await?;
    let is_scaled = |set: Option<&StatefulSet>| set.and_then(|set| set.spec.as_ref()?.replicas) == Some(5);
    env.wait_for("prod-s0", "five replicas", is_scaled).await?;
    operator.stop().await
}
