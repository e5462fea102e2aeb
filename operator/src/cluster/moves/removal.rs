//! Removes an empty shard: marks its PVCs as retired, deletes its objects, and later applies `whenScaled`.
//!
//! The shard leaves status last. After an interruption it therefore runs again, loses the marks, and must prove again that it is empty.
//! With `engine: memory` it forms a new group for that.

use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, PersistentVolumeClaim, Secret},
    policy::v1::PodDisruptionBudget,
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ObjectMeta, Patch, PatchParams, Preconditions},
    runtime::events::EventType,
};
use kvfleet_api::admin::Rebuild;
use kvfleet_crds::{
    KvCluster,
    cluster::WhenScaled,
    names::{ANNOTATION_RETIRED, ClusterNames, LABEL_SHARD},
};
use serde_json::json;

use crate::{
    cluster::{
        observe::{
            Claim, Observed,
            claims::{cluster_of, is_retired, shard_of},
            sizing,
        },
        shard::MAX_SHARDS,
    },
    error::{Error, ignore_not_found, was_written},
    runtime::{apply::delete_owned, context::Context, key::key},
};

/// Takes the next step for a shard that has just reported that it is empty. Returns whether it can leave status.
pub async fn remove(context: &Context, observed: &Observed) -> Result<bool, Error> {
    // The cache must show the marks first, or its PVCs would bring the shard back.
    if mark(context, observed, Some("true")).await? {
        return Ok(false);
    }
    let cluster = observed.cluster.as_ref();
    let names = observed.names();
    let shard = observed.shard;
    confirm_spec(context, cluster).await?;
    delete_owned::<PodDisruptionBudget>(context, cluster, &names.disruption_budget(shard)).await?;
    for map in context.caches.config_maps(&observed.key()) {
        if is_in_shard(&*map, shard) {
            delete_owned::<ConfigMap>(context, cluster, &map.name_any()).await?;
        }
    }
    // The fence of a rebuild would quarantine a new group with this number. Retained PVCs keep their own record of it.
    let secrets = Api::<Secret>::namespaced(context.client.clone(), &observed.namespace());
    let patch = Patch::Merge(json!({ "data": { Rebuild::fence_file(shard): null } }));
    let patched = secrets
        .patch_metadata(&names.peer_tls_secret(), &PatchParams::default(), &patch)
        .await;
    ignore_not_found(patched).map_err(Error::kubernetes(format!("remove the fence of shard {shard}")))?;
    delete_owned::<StatefulSet>(context, cluster, &names.stateful_set(shard)).await?;
    Ok(true)
}

/// Removes the marks of a shard that may get tenants again.
pub async fn reinstate(context: &Context, observed: &Observed) -> Result<(), Error> {
    mark(context, observed, None).await.map(drop)
}

/// Returns whether a PVC had to be changed.
async fn mark(context: &Context, observed: &Observed, value: Option<&str>) -> Result<bool, Error> {
    let mut has_changed = false;
    for claim in &observed.claims {
        if needs_patch(observed.status.cluster_id.as_deref(), claim, value) {
            let api = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &observed.namespace());
            let patch = Patch::Merge(json!({ "metadata": { "uid": claim.uid(), "annotations": { ANNOTATION_RETIRED: value } } }));
            let patched = api.patch_metadata(&claim.name_any(), &PatchParams::default(), &patch).await;
            ignore_not_found(patched).map_err(Error::kubernetes(format!("annotate the volume claim {}", claim.name_any())))?;
            has_changed = true;
        }
    }
    Ok(has_changed)
}

fn needs_patch(cluster_id: Option<&str>, claim: &Claim, value: Option<&str>) -> bool {
    is_retired(claim) != value.is_some() && is_own(cluster_id, claim)
}

/// Whether a shard that does not run must not be added yet. With only some of its PVCs, its old group could lack a quorum.
pub fn is_unfinished(context: &Context, cluster: &KvCluster, claims: &[Claim], shard: u32) -> bool {
    let pods = context.caches.pods(&key(cluster));
    let deletes = cluster.spec.storage.retention.when_scaled == WhenScaled::Delete;
    let is_going = |claim: &Claim| deletes || claim.metadata.deletion_timestamp.is_some();
    pods.iter()
        .any(|pod| is_in_shard(&**pod, shard) && pod.metadata.deletion_timestamp.is_some())
        || claims
            .iter()
            .any(|claim| removed_shard(context, cluster, claim) == Some(shard) && is_going(claim))
}

/// Returns the number of shards that covers every StatefulSet and pod without an owner. A restore of the namespace can bring them back
/// with retired PVCs. That shard runs again, as after any other interruption.
pub fn restored_count(context: &Context, cluster: &KvCluster) -> u32 {
    let key = key(cluster);
    let names = ClusterNames::new(cluster.name_any());
    let is_restored =
        |object: &ObjectMeta| object.deletion_timestamp.is_none() && object.owner_references.as_ref().is_none_or(Vec::is_empty);
    let mut pods = context.caches.pods(&key);
    pods.retain(|pod| is_restored(&pod.metadata));
    let has_objects = |shard: &u32| {
        let set = context.caches.stateful_set(&(key.0.clone(), names.stateful_set(*shard)));
        let is_member = |pod: &str| sizing::ordinal(&names.clone().in_shard(*shard), pod).is_some();
        set.is_some_and(|set| is_restored(&set.metadata)) || pods.iter().any(|pod| is_member(&pod.name_any()))
    };
    (1..MAX_SHARDS).rfind(has_objects).map_or(1, |shard| shard + 1)
}

/// Applies `whenScaled` to the retired PVCs beyond the `running` shards, once their pods are gone.
pub async fn delete_claims(context: &Context, cluster: &KvCluster, claims: &[Claim], running: u32) -> Result<(), Error> {
    if cluster.spec.storage.retention.when_scaled != WhenScaled::Delete || cluster.spec.maintenance.paused {
        return Ok(());
    }
    for claim in claims {
        let Some(shard) = removed_shard(context, cluster, claim).filter(|shard| *shard >= running) else {
            continue;
        };
        if claim.metadata.deletion_timestamp.is_some() || context.caches.pods(&key(cluster)).iter().any(|pod| is_in_shard(&**pod, shard)) {
            continue;
        }
        confirm_spec(context, cluster).await?;
        let api = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &key(cluster).0);
        let unchanged = DeleteParams::default().preconditions(Preconditions {
            uid: claim.uid(),
            resource_version: claim.resource_version(),
        });
        let name = claim.name_any();
        if was_written(api.delete(&name, &unchanged).await, format!("delete the volume claim {name}"))? {
            let note = format!("deleted the volume claim {name} of the removed shard {shard}");
            context
                .event(cluster, EventType::Normal, "VolumeDeleted", "DeleteVolume", note)
                .await;
        }
    }
    Ok(())
}

/// Returns the shard of a retired PVC of this cluster, unless it has a StatefulSet.
fn removed_shard(context: &Context, cluster: &KvCluster, claim: &Claim) -> Option<u32> {
    if !is_retired(claim) || !is_own(cluster.status.as_ref()?.cluster_id.as_deref(), claim) {
        return None;
    }
    let names = ClusterNames::new(cluster.name_any());
    let shard = shard_of(&names, &claim.name_any())?;
    context
        .caches
        .stateful_set(&(key(cluster).0, names.stateful_set(shard)))
        .is_none()
        .then_some(shard)
}

fn is_own(cluster_id: Option<&str>, claim: &Claim) -> bool {
    cluster_id.is_some() && cluster_of(claim) == cluster_id
}

fn is_in_shard(object: &impl ResourceExt, shard: u32) -> bool {
    object.labels().get(LABEL_SHARD).is_some_and(|label| label.parse() == Ok(shard))
}

/// Fails if the spec has changed during this reconcile.
async fn confirm_spec(context: &Context, cluster: &KvCluster) -> Result<(), Error> {
    let (namespace, name) = key(cluster);
    let live = Api::<KvCluster>::namespaced(context.client.clone(), &namespace)
        .get_metadata(&name)
        .await;
    let live = live.map_err(Error::kubernetes(format!("read KvCluster {namespace}/{name}")))?;
    if live.uid() == cluster.uid() && live.metadata.generation == cluster.metadata.generation {
        Ok(())
    } else {
        Err(Error::Stale)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::cluster::fixtures::claim;

    #[test]
    fn only_own_claims_are_retired_and_reinstated() {
        let patches = |id: &str, claim: &Claim| [Some("true"), None].map(|value| needs_patch(Some(id), claim, value));
        let mut claim = claim("data-prod-s1-0", Some("own"), true);
        assert_eq!(patches("own", &claim), [true, false]);
        assert_eq!(patches("other", &claim), [false, false]);
        Arc::make_mut(&mut claim)
            .annotations_mut()
            .insert(ANNOTATION_RETIRED.to_owned(), "true".to_owned());
        assert_eq!(patches("own", &claim), [false, true]);
    }
}
