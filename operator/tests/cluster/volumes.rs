//! Which volumes the operator takes for the cluster's own, and which image it gives the pods. No pod runs here: status says what it would.

use kube::api::{Patch, PatchParams};
use serde_json::Value;

use super::{
    place::{Operator, claim_labels},
    *,
};

const OLD: &str = "example.org/kvnode:0.9.0";

/// A place whose KvCluster an operator with this tag of the members' image has taken up and left, and the cluster's id.
pub async fn left_forming(tag: &str, spec: Value) -> Result<(Place, String)> {
    let place = Place::new("cluster").await?;
    let operator = place.operate_with_tag(tag);
    let id = place.forming_cluster(spec).await?.uid().unwrap();
    operator.stop().await?;
    Ok((place, id))
}

impl Place {
    /// An operator that comes with this tag of the members' image.
    fn operate_with_tag(&self, tag: &str) -> Operator {
        let mut config = self.config();
        config.node_image_tag = tag.to_owned();
        self.operate_with(config)
    }

    /// Status says that the group runs, and its members this image.
    async fn formed(&self, id: &str, image: Option<&str>) -> Result<KvCluster> {
        let shard = json!({ "index": 0, "formation": "Formed", "image": image });
        self.edit_status("prod", json!({ "clusterId": id, "shards": [shard] })).await
    }

    /// A claim of this cluster that holds data of its group.
    async fn create_formed_claim(&self, name: &str, id: &str) -> Result<PersistentVolumeClaim> {
        self.create_claim(name, claim_labels(id)).await?;
        let formed = json!({ "metadata": { "annotations": { "kvfleet.dev/formed": "true" } } });
        self.edit(name, formed).await
    }

    /// Without a controller the claim's finalizer would keep it.
    async fn delete_claim(&self, name: &str) -> Result<()> {
        let freed = json!({ "metadata": { "finalizers": null } });
        self.edit::<PersistentVolumeClaim>(name, freed).await?;
        self.delete::<PersistentVolumeClaim>(name).await
    }

    async fn until_set(&self, what: &str, matches: impl Fn(&StatefulSet) -> bool + Send + Sync) -> Result<StatefulSet> {
        let found = self
            .until("prod-s0", what, |set: Option<&StatefulSet>| set.is_some_and(&matches))
            .await?;
        Ok(found.unwrap())
    }

    /// Binds the first claim to the KvCluster as `whenDeleted: Delete` does, and waits for an operator that is stopped for this reason to let it
    /// go.
    async fn is_let_go(&self, id: &str, type_: ConditionType, reason: &str) -> Result<()> {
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
        let operator = self.operate();
        self.until_cluster(type_, reason, &[]).await?;
        let is_free = |claim: Option<&PersistentVolumeClaim>| claim.is_some_and(|claim| !is_owned(claim));
        let kept = self.until("data-prod-s0-0", "let go", is_free).await?.unwrap();
        ensure!(
            kept.annotations().contains_key("kvfleet.dev/formed"),
            "{reason}: it still holds data"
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

/// Volumes of an earlier cluster of this name are neither taken up nor touched.
/// covers row 58
#[tokio::test]
async fn a_cluster_in_memory_makes_and_wants_no_claims() -> Result<()> {
    let place = Place::new("cluster").await?;
    place.create_formed_claim("data-prod-s0-0", "another").await?;
    let operator = place.operate();
    let cluster = place.forming_cluster(json!({ "storage": { "engine": "memory" } })).await?;
    ensure!(cluster.status.as_ref().unwrap().cluster_id == cluster.uid(), "it is a new one");
    let set = place.api::<StatefulSet>().get("prod-s0").await?.spec.unwrap();
    ensure!(set.volume_claim_templates.is_none_or(|templates| templates.is_empty()));
    let volumes = set.template.spec.unwrap().volumes.unwrap_or_default();
    ensure!(volumes.iter().any(|volume| volume.empty_dir.is_some()), "{volumes:?}");
    // What comes back now is of a later pass.
    place.puts_back("prod-peers").await?;
    let claim = place.api::<PersistentVolumeClaim>().get("data-prod-s0-0").await?;
    ensure!(!is_owned(&claim) && claim.labels().get("kvfleet.dev/cluster-id").is_some_and(|id| id == "another"));
    operator.stop().await
}

/// Its group has three members, and the KvCluster asks for one: all three may be needed for a majority.
#[tokio::test]
async fn a_kvcluster_made_again_with_fewer_replicas_has_places_for_all_its_volumes() -> Result<()> {
    let place = Place::new("cluster").await?;
    for ordinal in 0..3 {
        place.create_formed_claim(&format!("data-prod-s0-{ordinal}"), "one").await?;
    }
    let operator = place.operate();
    place.create_cluster(json!({ "replicas": 1 })).await?;
    let told = place.until_cluster(ConditionType::PROGRESSING, "Forming", &["prod-s0-2"]).await?;
    place.until_set("three pods", |set| replicas(set) == Some(3)).await?;
    ensure!(told.status.unwrap().cluster_id.as_deref() == Some("one"));
    operator.stop().await
}

/// `whenDeleted: Delete` binds the cluster's own claims to it, and no copy that carries their labels.
#[tokio::test]
async fn a_user_s_copy_of_a_claim_is_not_taken() -> Result<()> {
    let spec = json!({ "storage": { "retention": { "whenDeleted": "Delete" } } });
    let (place, id) = left_forming("1.0.0", spec).await?;
    let (own, copies) = (
        ["data-prod-s0-0", "data-prod-s0-1", "data-prod-s0-2"],
        ["backup-0", "data-prod-s0-2-copy"],
    );
    for name in own.iter().chain(&copies) {
        place.create_claim(name, claim_labels(&id)).await?;
    }
    // One of another cluster under a name that no pod mounts stops nothing.
    place.create_claim("backup-1", claim_labels("another")).await?;
    place.formed(&id, None).await?;
    let operator = place.operate();
    for name in own {
        let taken = |claim: Option<&PersistentVolumeClaim>| claim.is_some_and(is_owned);
        place.until(name, "owned", taken).await?;
    }
    // What comes back now is of a later pass than the one that saw to the claims.
    place.puts_back("prod-peers").await?;
    for name in copies.iter().chain(&["backup-1"]) {
        let copy = place.api::<PersistentVolumeClaim>().get(name).await?;
        ensure!(
            !is_owned(&copy) && copy.annotations().is_empty(),
            "{name} was taken: {:?}",
            copy.metadata
        );
    }
    operator.stop().await
}

/// The claim of a pod to come carries no label, so no cache shows it: the StatefulSet would mount it.
#[tokio::test]
async fn a_stranger_s_claim_holds_up_growth_and_nothing_else() -> Result<()> {
    let (place, id) = left_forming("1.0.0", json!({})).await?;
    place.formed(&id, None).await?;
    place.create_claim("data-prod-s0-3", json!({})).await?;
    let operator = place.operate();
    let change = json!({ "spec": { "replicas": 5, "service": { "annotations": { "edited": "yes" } } } });
    place.edit::<KvCluster>("prod", change).await?;
    let words = ["data-prod-s0-3", "keeps 3 pods"];
    place.until_cluster(ConditionType::DEGRADED, "ForeignVolumes", &words).await?;
    let edited = |service: Option<&Service>| service.is_some_and(|service| service.annotations().contains_key("edited"));
    place.until("prod", "edited: the rest of the spec waits too", edited).await?;
    ensure!(
        replicas(&place.api::<StatefulSet>().get("prod-s0").await?) == Some(3),
        "the set must not grow"
    );
    let stranger = place.api::<PersistentVolumeClaim>().get("data-prod-s0-3").await?;
    ensure!(!is_owned(&stranger) && stranger.annotations().is_empty());

    place.delete_claim("data-prod-s0-3").await?;
    place.until_set("five pods", |set| replicas(set) == Some(5)).await?;
    operator.stop().await
}

/// A person who is told to delete the KvCluster and to keep the data sets `Retain` first; neither a lost Secret nor another's volume nor a pause
/// may keep the volumes bound to it.
#[tokio::test]
async fn volumes_that_are_to_stay_are_let_go_whatever_else_is_wrong() -> Result<()> {
    let (place, id) = left_forming("1.0.0", json!({})).await?;
    place.formed(&id, None).await?;
    place.create_claim("data-prod-s0-0", claim_labels(&id)).await?;
    place.delete::<Secret>("prod-jwt").await?;
    place.is_let_go(&id, ConditionType::DEGRADED, "SecretLost").await?;
    place.create_claim("data-prod-s0-1", claim_labels("another")).await?;
    place.is_let_go(&id, ConditionType::DEGRADED, "ForeignVolumes").await?;
    place.delete_claim("data-prod-s0-1").await?;
    let paused = json!({ "spec": { "maintenance": { "paused": true } } });
    place.edit::<KvCluster>("prod", paused).await?;
    place.is_let_go(&id, ConditionType::PROGRESSING, "Paused").await
}

/// Two volumes of three are the group's majority: the third one, another owner's, keeps no pod from coming but its own.
#[tokio::test]
async fn a_set_that_was_deleted_is_made_again_with_the_pods_of_the_data() -> Result<()> {
    let (place, id) = left_forming("1.0.0", json!({})).await?;
    place.formed(&id, None).await?;
    place.create_formed_claim("data-prod-s0-0", &id).await?;
    place.create_formed_claim("data-prod-s0-1", &id).await?;
    place.create_claim("data-prod-s0-2", json!({})).await?;
    place.delete::<StatefulSet>("prod-s0").await?;
    let operator = place.operate();
    place.until_set("the pods of the data", |set| replicas(set) == Some(2)).await?;
    place.until_cluster(ConditionType::DEGRADED, "ForeignVolumes", &[]).await?;
    operator.stop().await
}

#[tokio::test]
async fn an_image_that_never_came_up_goes_with_the_chart_that_named_it() -> Result<()> {
    let place = Place::new("cluster").await?;
    let operator = place.operate_with_tag("nope");
    place.create_cluster(json!({})).await?;
    let has = |wanted: &'static str| move |set: &StatefulSet| image(set) == Some(wanted);
    place.until_set("the image nope", has("example.org/kvnode:nope")).await?;
    operator.stop().await?;
    let operator = place.operate();
    place.until_set("the image of the chart", has("example.org/kvnode:1.0.0")).await?;
    operator.stop().await
}

/// Neither a newer operator nor the loss of the StatefulSet changes the image that members run.
#[tokio::test]
async fn the_image_that_runs_outlives_the_statefulset() -> Result<()> {
    let (place, id) = left_forming("0.9.0", json!({})).await?;
    place.formed(&id, Some(OLD)).await?;
    let operator = place.operate();
    let first = place.until_set("the image that runs", |set| image(set) == Some(OLD)).await?.uid();
    place.delete::<StatefulSet>("prod-s0").await?;
    let again = place.until_set("been made again", |set| set.uid() != first).await?;
    ensure!(image(&again) == Some(OLD), "{:?}", image(&again));

    // A wrong image is set and taken back.
    for (named, expected) in [(json!({ "tag": "nope" }), "example.org/kvnode:nope"), (json!(null), OLD)] {
        place.edit::<KvCluster>("prod", json!({ "spec": { "image": named } })).await?;
        place.until_set(expected, |set| image(set) == Some(expected)).await?;
    }
    operator.stop().await
}
