//! Tests which PVCs the operator adopts and which image it gives the pods. No pods run here, so the tests write the status that running
//! members would produce.

use kube::api::{Patch, PatchParams};
use serde_json::Value;

use super::*;
use crate::env::{OperatorHandle, claim_labels};

const OLD_IMAGE: &str = "example.org/kvnode:0.9.0";

/// Runs an operator with the default image tag `tag` until a new KvCluster is `Forming`, then stops it. Returns the environment and the
/// cluster id.
pub async fn env_with_forming_cluster(tag: &str, spec: Value) -> Result<(TestEnv, String)> {
    let env = TestEnv::new("cluster").await?;
    let operator = env.start_operator_with_tag(tag);
    let id = env.create_forming_cluster(spec).await?.uid().unwrap();
    operator.stop().await?;
    Ok((env, id))
}

impl TestEnv {
    fn start_operator_with_tag(&self, tag: &str) -> OperatorHandle {
        let mut config = self.config();
        config.node_image_tag = tag.to_owned();
        self.start_operator_with(config)
    }

    /// Records in status that the group is formed and that its members run `image`.
    async fn mark_formed(&self, id: &str, image: Option<&str>) -> Result<KvCluster> {
        let shard = json!({ "index": 0, "formation": "Formed", "image": image });
        self.edit_status("prod", json!({ "clusterId": id, "shards": [shard] })).await
    }

    /// Creates a PVC that is marked as holding data of the cluster `id`.
    async fn create_formed_claim(&self, name: &str, id: &str) -> Result<PersistentVolumeClaim> {
        self.create_claim(name, claim_labels(id)).await?;
        let formed = json!({ "metadata": { "annotations": { "kvfleet.dev/formed": "true" } } });
        self.edit(name, formed).await
    }

    /// Deletes a PVC. Its finalizers are removed first, because no controller runs that would remove them.
    async fn delete_claim(&self, name: &str) -> Result<()> {
        let no_finalizers = json!({ "metadata": { "finalizers": null } });
        self.edit::<PersistentVolumeClaim>(name, no_finalizers).await?;
        self.delete::<PersistentVolumeClaim>(name).await
    }

    async fn wait_for_statefulset(&self, description: &str, matches: impl Fn(&StatefulSet) -> bool + Send + Sync) -> Result<StatefulSet> {
        let found = self
            .wait_for("prod-s0", description, |set: Option<&StatefulSet>| set.is_some_and(&matches))
            .await?;
        Ok(found.unwrap())
    }

    /// Makes the KvCluster own the first PVC, as `whenDeleted: Delete` does, and checks that an operator that is blocked for `reason` still
    /// removes the owner reference.
    async fn assert_claim_released(&self, id: &str, type_: ConditionType, reason: &str) -> Result<()> {
        let owned = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": {
                "name": "data-prod-s0-0",
                "annotations": { "kvfleet.dev/formed": "true" },
                "ownerReferences": [{ "apiVersion": "kvfleet.dev/v1alpha1", "kind": "KvCluster", "name": "prod", "uid": id }],
            },
        });
        let claims = self.api::<PersistentVolumeClaim>();
        let as_operator = PatchParams::apply("kvfleet-operator");
        claims.patch("data-prod-s0-0", &as_operator, &Patch::Apply(owned)).await?;
        let operator = self.start_operator();
        self.wait_for_cluster(type_, reason, &[]).await?;
        let is_released = |claim: Option<&PersistentVolumeClaim>| claim.is_some_and(|claim| !is_owned(claim));
        let kept = self.wait_for("data-prod-s0-0", "released", is_released).await?.unwrap();
        ensure!(
            kept.annotations().contains_key("kvfleet.dev/formed"),
            "{reason}: the claim must stay marked as formed"
        );
        operator.stop().await
    }
}

fn image(set: &StatefulSet) -> Option<&str> {
    let pod = set.spec.as_ref()?.template.spec.as_ref()?;
    pod.containers.first()?.image.as_deref()
}

fn replicas(set: &StatefulSet) -> Option<i32> {
    set.spec.as_ref()?.replicas
}

fn is_owned(claim: &PersistentVolumeClaim) -> bool {
    !claim.owner_references().is_empty()
}

/// PVCs of an earlier cluster with the same name are neither adopted nor modified.
#[tokio::test]
async fn memory_cluster_creates_and_adopts_no_claims() -> Result<()> {
    let env = TestEnv::new("cluster").await?;
    env.create_formed_claim("data-prod-s0-0", "another").await?;
    let operator = env.start_operator();
    let cluster = env.create_forming_cluster(json!({ "storage": { "engine": "memory" } })).await?;
    ensure!(
        cluster.status.as_ref().unwrap().cluster_id == cluster.uid(),
        "the cluster must get a new id"
    );
    let set = env.api::<StatefulSet>().get("prod-s0").await?.spec.unwrap();
    ensure!(set.volume_claim_templates.is_none_or(|templates| templates.is_empty()));
    let volumes = set.template.spec.unwrap().volumes.unwrap_or_default();
    ensure!(volumes.iter().any(|volume| volume.empty_dir.is_some()), "{volumes:?}");
    // The Service is recreated by a later reconcile, so the first one has finished.
    env.assert_recreated("prod-peers").await?;
    let claim = env.api::<PersistentVolumeClaim>().get("data-prod-s0-0").await?;
    ensure!(!is_owned(&claim) && claim.labels().get("kvfleet.dev/cluster-id").is_some_and(|id| id == "another"));
    operator.stop().await
}

/// The group has three members and the KvCluster specifies one. All three may be needed to reach a majority.
#[tokio::test]
async fn recreated_cluster_with_fewer_replicas_starts_a_pod_per_volume() -> Result<()> {
    let env = TestEnv::new("cluster").await?;
    for ordinal in 0..3 {
        env.create_formed_claim(&format!("data-prod-s0-{ordinal}"), "one").await?;
    }
    let operator = env.start_operator();
    env.create_cluster(json!({ "replicas": 1 })).await?;
    let cluster = env.wait_for_cluster(ConditionType::PROGRESSING, "Forming", &["prod-s0-2"]).await?;
    env.wait_for_statefulset("three pods", |set| replicas(set) == Some(3)).await?;
    ensure!(cluster.status.unwrap().cluster_id.as_deref() == Some("one"));
    operator.stop().await
}

/// `whenDeleted: Delete` makes the KvCluster own its PVCs, but not copies that carry the same labels.
#[tokio::test]
async fn copy_of_a_claim_is_not_adopted() -> Result<()> {
    let spec = json!({ "storage": { "retention": { "whenDeleted": "Delete" } } });
    let (env, id) = env_with_forming_cluster("1.0.0", spec).await?;
    let own = ["data-prod-s0-0", "data-prod-s0-1", "data-prod-s0-2"];
    let copies = ["backup-0", "data-prod-s0-2-copy"];
    for name in own.iter().chain(&copies) {
        env.create_claim(name, claim_labels(&id)).await?;
    }
    // A PVC of another cluster blocks nothing if no pod would mount it.
    env.create_claim("backup-1", claim_labels("another")).await?;
    env.mark_formed(&id, None).await?;
    let operator = env.start_operator();
    for name in own {
        let is_adopted = |claim: Option<&PersistentVolumeClaim>| claim.is_some_and(is_owned);
        env.wait_for(name, "owned", is_adopted).await?;
    }
    // The Service is recreated by a later reconcile than the one that adopted the PVCs.
    env.assert_recreated("prod-peers").await?;
    for name in copies.iter().chain(&["backup-1"]) {
        let copy = env.api::<PersistentVolumeClaim>().get(name).await?;
        ensure!(
            !is_owned(&copy) && copy.annotations().is_empty() && copy.metadata.deletion_timestamp.is_none(),
            "{name} was adopted: {:?}",
            copy.metadata
        );
    }
    operator.stop().await
}

/// The PVC has the name that a future pod would mount, but no labels, so it is in no cache.
#[tokio::test]
async fn foreign_claim_blocks_only_scale_out() -> Result<()> {
    let (env, id) = env_with_forming_cluster("1.0.0", json!({})).await?;
    env.mark_formed(&id, None).await?;
    env.create_claim("data-prod-s0-3", json!({})).await?;
    let operator = env.start_operator();
    env.edit_cluster(json!({ "replicas": 5, "service": { "annotations": { "edited": "yes" } } }))
        .await?;
    let fragments = ["data-prod-s0-3", "keeps 3 pods"];
    env.wait_for_cluster(ConditionType::DEGRADED, "ForeignVolumes", &fragments).await?;
    let edited = |service: Option<&Service>| service.is_some_and(|service| service.annotations().contains_key("edited"));
    env.wait_for("prod", "annotated despite the foreign claim", edited).await?;
    ensure!(
        replicas(&env.api::<StatefulSet>().get("prod-s0").await?) == Some(3),
        "the StatefulSet must not scale out"
    );
    let foreign = env.api::<PersistentVolumeClaim>().get("data-prod-s0-3").await?;
    ensure!(!is_owned(&foreign) && foreign.annotations().is_empty());

    env.delete_claim("data-prod-s0-3").await?;
    env.wait_for_statefulset("five pods", |set| replicas(set) == Some(5)).await?;
    operator.stop().await
}

/// A user who wants to delete the KvCluster and keep its data sets `Retain` first. A lost Secret, a foreign volume or a pause must not
/// leave the PVCs owned by the KvCluster.
#[tokio::test]
async fn retained_claims_are_released_while_degraded_or_paused() -> Result<()> {
    let (env, id) = env_with_forming_cluster("1.0.0", json!({})).await?;
    env.mark_formed(&id, None).await?;
    env.create_claim("data-prod-s0-0", claim_labels(&id)).await?;
    env.delete::<Secret>("prod-jwt").await?;
    env.assert_claim_released(&id, ConditionType::DEGRADED, "SecretLost").await?;
    env.create_claim("data-prod-s0-1", claim_labels("another")).await?;
    env.assert_claim_released(&id, ConditionType::DEGRADED, "ForeignVolumes").await?;
    env.delete_claim("data-prod-s0-1").await?;
    env.edit_cluster(json!({ "maintenance": { "paused": true } })).await?;
    env.assert_claim_released(&id, ConditionType::PROGRESSING, "Paused").await
}

/// Two of three volumes are a majority, so a foreign third PVC blocks only its own pod.
#[tokio::test]
async fn deleted_statefulset_is_recreated_for_claims_with_data() -> Result<()> {
    let (env, id) = env_with_forming_cluster("1.0.0", json!({})).await?;
    env.mark_formed(&id, None).await?;
    env.create_formed_claim("data-prod-s0-0", &id).await?;
    env.create_formed_claim("data-prod-s0-1", &id).await?;
    env.create_claim("data-prod-s0-2", json!({})).await?;
    env.delete::<StatefulSet>("prod-s0").await?;
    let operator = env.start_operator();
    env.wait_for_statefulset("one pod per claim with data", |set| replicas(set) == Some(2))
        .await?;
    env.wait_for_cluster(ConditionType::DEGRADED, "ForeignVolumes", &[]).await?;
    operator.stop().await
}

#[tokio::test]
async fn default_image_that_never_ran_is_replaced_by_new_default() -> Result<()> {
    let env = TestEnv::new("cluster").await?;
    let operator = env.start_operator_with_tag("nope");
    env.create_cluster(json!({})).await?;
    let has_image = |expected: &'static str| move |set: &StatefulSet| image(set) == Some(expected);
    env.wait_for_statefulset("the image nope", has_image("example.org/kvnode:nope"))
        .await?;
    operator.stop().await?;
    let operator = env.start_operator();
    env.wait_for_statefulset("the new default image", has_image("example.org/kvnode:1.0.0"))
        .await?;
    operator.stop().await
}

/// Neither an operator upgrade nor the loss of the StatefulSet changes the image that the members run.
#[tokio::test]
async fn running_image_survives_statefulset_deletion() -> Result<()> {
    let (env, id) = env_with_forming_cluster("0.9.0", json!({})).await?;
    env.mark_formed(&id, Some(OLD_IMAGE)).await?;
    let operator = env.start_operator();
    let old_uid = env
        .wait_for_statefulset("the running image", |set| image(set) == Some(OLD_IMAGE))
        .await?
        .uid();
    env.delete::<StatefulSet>("prod-s0").await?;
    let recreated = env.wait_for_statefulset("recreated", |set| set.uid() != old_uid).await?;
    ensure!(image(&recreated) == Some(OLD_IMAGE), "{:?}", image(&recreated));

    // Set a wrong image, then revert it.
    for (image_spec, expected) in [(json!({ "tag": "nope" }), "example.org/kvnode:nope"), (json!(null), OLD_IMAGE)] {
        env.edit_cluster(json!({ "image": image_spec })).await?;
        env.wait_for_statefulset(expected, |set| image(set) == Some(expected)).await?;
    }
    operator.stop().await
}
