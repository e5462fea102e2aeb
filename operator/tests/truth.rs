//! What status says while something is in the way, and what is put right: against a real API server without a kubelet and without
//! controllers, whose parts (a garbage collection, a pod's status, a warning) the tests play.
//!
//! What needs members that run is in `e2e`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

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

#[path = "support/place.rs"]
mod place;
#[path = "../../proof/src/time_limit.rs"]
mod time_limit;

use place::{Operator, Place, claim_labels, member_labels};

/// A place with an operator, and more patience than the half minute after which trouble degrades and Secrets are looked at again.
async fn operated() -> Result<(Place, Operator)> {
    let mut place = Place::new("truth").await?;
    place.patience = Duration::from_secs(75);
    let operator = place.operate();
    Ok((place, operator))
}

impl Place {
    async fn secret(&self, name: &str, key: &str) -> Result<String> {
        let secret = self.api::<Secret>().get(name).await?;
        text(&secret, key).with_context(|| format!("{name} has no {key}"))
    }

    /// The claims of three members, as their StatefulSet's controller makes them.
    async fn create_claims(&self, cluster_id: &str) -> Result<()> {
        for name in ["data-prod-s0-0", "data-prod-s0-1", "data-prod-s0-2"] {
            self.create_claim(name, claim_labels(cluster_id)).await?;
        }
        Ok(())
    }

    /// The pod of a member, made from a spec of this hash, with its status. Its labels come last: until then the operator does not see it, and
    /// cannot judge it without a status.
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

/// A1
#[tokio::test]
async fn what_a_quota_refuses_is_told_for_its_generation_and_degrades_when_it_lasts() -> Result<()> {
    let (place, operator) = operated().await?;
    place.forming_cluster(json!({})).await?;
    let none = json!({ "services.loadbalancers": "0" });
    let quota = json!({ "metadata": { "name": "q" }, "spec": { "hard": none } });
    place.create::<ResourceQuota>(quota).await?;
    // What the quota's controller would count.
    let counted = json!({ "hard": none, "used": none });
    place.edit_status::<ResourceQuota>("q", counted).await?;
    let balanced = json!({ "spec": { "service": { "type": "LoadBalancer" } } });
    let edited: KvCluster = place.edit("prod", balanced).await?;

    let words = ["exceeded quota: q"];
    let told = place.until_cluster(ConditionType::PROGRESSING, "Applying", &words).await?;
    ensure!(condition(&told, ConditionType::READY) == ("False".to_owned(), edited.metadata.generation));
    ensure!(condition(&told, ConditionType::DEGRADED).0 == "False", "it may pass by itself");
    let told = place.until_cluster(ConditionType::DEGRADED, "ApplyFailed", &words).await?;
    ensure!(condition(&told, ConditionType::PROGRESSING).0 == "True");

    place.delete::<ResourceQuota>("q").await?;
    place.until_cluster(ConditionType::DEGRADED, "Healthy", &[]).await?;
    let service = place.api::<Service>().get("prod").await?;
    ensure!(service.spec.unwrap().type_.as_deref() == Some("LoadBalancer"), "it was tried again");
    operator.stop().await
}

/// A1, second half: a pass that ends early still says why.
#[tokio::test]
async fn a_tenant_that_cannot_be_written_has_a_status_that_says_so() -> Result<()> {
    let (place, operator) = operated().await?;
    let name = format!("{}-no-finalizers", place.namespace);
    let policies: Api<ValidatingAdmissionPolicy> = Api::all(place.client.clone());
    let bindings: Api<ValidatingAdmissionPolicyBinding> = Api::all(place.client.clone());
    let policy = serde_json::from_value(json!({ "metadata": { "name": name }, "spec": {
        "matchConstraints": { "resourceRules": [{ "apiGroups": ["kvfleet.dev"], "apiVersions": ["*"], "operations": ["UPDATE"], "resources": ["tenants"] }] },
        "validations": [{ "expression": "!has(object.metadata.finalizers)", "reason": "Forbidden", "message": "no finalizers here" }],
    } }))?;
    policies.create(&PostParams::default(), &policy).await?;
    let here = json!({ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": place.namespace } } });
    let spec = json!({ "policyName": name, "validationActions": ["Deny"], "matchResources": here });
    let binding = serde_json::from_value(json!({ "metadata": { "name": name }, "spec": spec }))?;
    bindings.create(&PostParams::default(), &binding).await?;
    // The API server takes a moment to enforce a policy.
    let mut enforced = false;
    for attempt in 0..300 {
        let probe = format!("probe-{attempt}");
        place.create_tenant(&probe, &[], json!({})).await?;
        let change = json!({ "metadata": { "finalizers": ["example.org/x"] } });
        if place.edit::<Tenant>(&probe, change).await.is_err() {
            enforced = true;
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(enforced, "the policy is not enforced");
    place.create_tenant("acme", &[], json!({ "deletionPolicy": "Delete" })).await?;
    let words = ["no finalizers here"];
    place.until_tenant(ConditionType::READY, "ApplyFailed", &words).await?;
    bindings.delete(&name, &DeleteParams::default()).await?;
    policies.delete(&name, &DeleteParams::default()).await?;
    place.until_tenant(ConditionType::READY, "ClusterNotFound", &[]).await?;
    operator.stop().await
}

/// A8b, B5
#[tokio::test]
async fn keys_that_do_not_fit_are_put_right_and_a_foreign_signing_key_is_told() -> Result<()> {
    let (place, operator) = operated().await?;
    place.forming_cluster(json!({})).await?;
    let published = place.secret("prod-jwt", "jwks.json").await?;
    let signing = place.secret("prod-jwt", "signing-key.pem").await?;
    for (name, key) in [
        ("prod-operator-tls", "tls.key"),
        ("prod-peer-tls", "tls.key"),
        ("prod-jwt", "jwks.json"),
    ] {
        place.edit::<Secret>(name, json!({ "stringData": { key: "x" } })).await?;
    }
    for name in ["prod-operator-tls", "prod-peer-tls"] {
        let fits = |secret: Option<&Secret>| {
            let pair = secret.and_then(|secret| Some((text(secret, "tls.crt")?, text(secret, "tls.key")?)));
            pair.is_some_and(|(certificate, key)| Pair { certificate, key }.belongs_together())
        };
        place.until(name, "put right", fits).await?;
    }
    let again = |secret: Option<&Secret>| secret.and_then(|secret| text(secret, "jwks.json")) == Some(published.clone());
    place.until("prod-jwt", "published again", again).await?;
    ensure!(place.secret("prod-jwt", "signing-key.pem").await? == signing);

    let other = json!({ "stringData": { "signing-key.pem": Signer::generate()? } });
    place.edit::<Secret>("prod-jwt", other).await?;
    place.until_cluster(ConditionType::DEGRADED, "SecretLost", &["prod-jwt"]).await?;
    let kept = place.secret("prod-jwt", "jwks.json").await?;
    ensure!(kept == published, "what members verify with is left alone");
    operator.stop().await
}

/// A Secret that three claims own as well as the KvCluster of this uid.
fn owned(uid: &str) -> impl Fn(Option<&Secret>) -> bool + Send + Sync {
    move |secret: Option<&Secret>| {
        let owners = secret.map(|secret| secret.owner_references().to_vec()).unwrap_or_default();
        let claims = owners
            .iter()
            .filter(|owner| owner.kind == "PersistentVolumeClaim" && owner.controller.is_none());
        claims.count() == 3 && owners.iter().any(|owner| owner.uid == uid && owner.controller == Some(true)) && owners.len() == 4
    }
}

/// The next step of a person may be to delete the KvCluster: the key that signs must not go with it because the authority is spoilt.
#[tokio::test]
async fn a_spoilt_authority_is_told_after_both_keys_are_bound_to_the_volumes() -> Result<()> {
    let (place, operator) = operated().await?;
    let id = place.forming_cluster(json!({})).await?.uid().unwrap();
    let spoilt = json!({ "stringData": { "tls.key": "x" } });
    place.edit::<Secret>("prod-ca", spoilt).await?;
    place.create_claims(&id).await?;
    place.until_cluster(ConditionType::DEGRADED, "SecretLost", &["prod-ca"]).await?;
    for name in ["prod-jwt", "prod-ca"] {
        place.until(name, "owned by the claims", owned(&id)).await?;
    }
    ensure!(place.secret("prod-ca", "tls.key").await? == "x", "what is spoilt is left as it is");
    operator.stop().await
}

/// C5
#[tokio::test]
async fn the_signing_key_and_the_authority_live_as_long_as_the_volumes() -> Result<()> {
    let (place, operator) = operated().await?;
    let id = place.forming_cluster(json!({})).await?.uid().unwrap();
    place.create_claims(&id).await?;
    let kept = ["prod-jwt", "prod-ca"];
    for name in kept {
        place.until(name, "owned by the claims", owned(&id)).await?;
    }
    let signing = place.secret("prod-jwt", "signing-key.pem").await?;
    let authority = place.secret("prod-ca", "tls.key").await?;

    place.delete::<KvCluster>("prod").await?;
    // The garbage collector: what only the KvCluster owned is gone. What the claims own too still names it, for a while.
    place.delete::<Secret>("prod-peer-tls").await?;
    place.delete::<Secret>("prod-operator-tls").await?;
    let again = place.create_cluster(json!({})).await?.uid().unwrap();
    for name in kept {
        place.until(name, "taken up again", owned(&again)).await?;
    }
    ensure!(place.secret("prod-jwt", "signing-key.pem").await? == signing);
    ensure!(place.secret("prod-ca", "tls.key").await? == authority);
    operator.stop().await
}

/// C5
#[tokio::test]
async fn the_secret_of_other_data_is_neither_used_nor_written_over() -> Result<()> {
    let (place, operator) = operated().await?;
    let labels = json!({ "app.kubernetes.io/managed-by": "kvfleet-operator", "kvfleet.dev/cluster-id": "another" });
    let secret = json!({ "metadata": { "name": "prod-ca", "labels": labels }, "stringData": { "tls.key": "x" } });
    let secret: Secret = place.create(secret).await?;
    place.create_cluster(json!({})).await?;
    let words = ["belongs to the data of cluster another"];
    place.until_cluster(ConditionType::DEGRADED, "SecretLost", &words).await?;
    ensure!(place.api::<Secret>().get("prod-ca").await?.resource_version() == secret.resource_version());
    operator.stop().await
}

/// C3, A16
#[tokio::test]
async fn pods_that_never_were_ready_under_an_earlier_spec_are_made_again() -> Result<()> {
    let (place, operator) = operated().await?;
    place.forming_cluster(json!({})).await?;
    let template = place.api::<StatefulSet>().get("prod-s0").await?.spec.unwrap().template;
    let wanted = template.metadata.unwrap().annotations.unwrap()["kvfleet.dev/spec-hash"].clone();
    let unschedulable =
        json!({ "conditions": [{ "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no node fits" }] });
    // It was ready for some minutes and holds what others count on.
    let once = json!({ "startTime": "2026-01-01T00:00:00Z", "phase": "Running", "conditions": [
        { "type": "Ready", "status": "False", "lastTransitionTime": "2026-01-01T00:09:00Z" }] });
    place.create_pod("prod-s0-0", "earlier", once).await?;
    place.create_pod("prod-s0-1", &wanted, unschedulable.clone()).await?;
    place.create_pod("prod-s0-2", "earlier", unschedulable).await?;
    place.until("prod-s0-2", "deleted", |pod: Option<&Pod>| pod.is_none()).await?;
    // The cause of the one that is left is said.
    let words = ["prod-s0-1: it cannot be scheduled: Unschedulable: no node fits"];
    place.until_cluster(ConditionType::DEGRADED, "PodBlocked", &words).await?;
    for name in ["prod-s0-0", "prod-s0-1"] {
        ensure!(place.api::<Pod>().get(name).await?.metadata.deletion_timestamp.is_none(), "{name}");
    }
    operator.stop().await
}

/// C4
#[tokio::test]
async fn why_a_pod_is_not_made_is_said_in_the_words_of_its_controller() -> Result<()> {
    let (place, operator) = operated().await?;
    place.forming_cluster(json!({})).await?;
    let set = place.api::<StatefulSet>().get("prod-s0").await?;
    let note = "create Pod prod-s0-0 in StatefulSet prod-s0 failed error: pods \"prod-s0-0\" is forbidden: failed quota: q: must specify limits.cpu";
    let now = k8s_openapi::jiff::Timestamp::now().to_string();
    let event = json!({
        "metadata": { "name": "prod-s0.1" }, "type": "Warning", "reason": "FailedCreate", "message": note, "lastTimestamp": now,
        "involvedObject": { "apiVersion": "apps/v1", "kind": "StatefulSet", "namespace": place.namespace, "name": "prod-s0", "uid": set.uid() },
    });
    place.create::<Event>(event).await?;
    let begun = std::time::Instant::now();
    let words = ["prod-s0-0, prod-s0-1, prod-s0-2: create Pod prod-s0-0"];
    place.until_cluster(ConditionType::DEGRADED, "PodBlocked", &words).await?;
    time_limit::check("PodBlocked in status", begun.elapsed(), Duration::from_secs(10));
    operator.stop().await
}

/// A13
#[tokio::test]
async fn a_pause_changes_nothing_but_certificates_and_says_what_waits() -> Result<()> {
    let (place, operator) = operated().await?;
    place.forming_cluster(json!({})).await?;
    place.create_tenant("acme", &[], json!({ "deletionPolicy": "Delete" })).await?;
    let has_finalizer = |tenant: Option<&Tenant>| {
        tenant.is_some_and(|tenant| tenant.finalizers().iter().any(|finalizer| finalizer == FINALIZER_TENANT_DATA))
    };
    place.until("acme", "with its finalizer", has_finalizer).await?;
    // As if its members ran: only then is there data to be destroyed.
    let formed = json!({ "shards": [{ "index": 0, "formation": "Formed" }] });
    place.edit_status::<KvCluster>("prod", formed).await?;

    let change =
        json!({ "spec": { "maintenance": { "paused": true }, "replicas": 5, "service": { "annotations": { "example.org/x": "y" } } } });
    place.edit::<KvCluster>("prod", change).await?;
    let words = ["StatefulSet prod-s0, Service prod"];
    let told = place.until_cluster(ConditionType::PROGRESSING, "Paused", &words).await?;
    ensure!(condition(&told, ConditionType::READY).0 == "False");
    let paused = ["maintenance.paused"];
    place.until_tenant(ConditionType::ACCEPTED, "ClusterPaused", &paused).await?;

    let spoilt = json!({ "stringData": { "tls.key": "x" } });
    place.edit::<Secret>("prod-operator-tls", spoilt).await?;
    let mended = |secret: Option<&Secret>| secret.and_then(|secret| text(secret, "tls.key")).is_some_and(|key| key != "x");
    place.until("prod-operator-tls", "renewed", mended).await?;
    ensure!(place.api::<StatefulSet>().get("prod-s0").await?.spec.unwrap().replicas == Some(3));

    place.delete::<Tenant>("acme").await?;
    place.until_tenant(ConditionType::READY, "Deleting", &paused).await?;
    let live = place.api::<Tenant>().get_opt("acme").await?;
    ensure!(has_finalizer(live.as_ref()), "its data is not destroyed");

    let change = json!({ "spec": { "maintenance": { "paused": false } } });
    place.edit::<KvCluster>("prod", change).await?;
    let grown = |set: Option<&StatefulSet>| set.and_then(|set| set.spec.as_ref()?.replicas) == Some(5);
    place.until("prod-s0", "at five", grown).await?;
    operator.stop().await
}
