//! Executes a volume [`Action`]: resizes or deletes PVCs, and moves leadership off a cordoned node.
//!
//! Writes are conditional on the observed object. Before a PVC is deleted, the inputs of that decision are read again from the API server.

use std::time::{Duration, Instant};

use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{PersistentVolumeClaim, Pod},
};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions},
    core::Selector,
    runtime::events::EventType,
};
use kvfleet_crds::KvCluster;
use kvfleet_units::quantity;
use serde_json::json;

use super::{
    classes,
    pods::{evict, force_delete, recreate},
    stateful_set::read_observed,
};
use crate::{
    cluster::{
        observe::{
            Claim, Member, Observed, StatefulSetInfo,
            missing_nodes::is_missing,
            nodes::{InfraTracker, lost_node},
            volumes::{ANNOTATION_GROWN_TO, ANNOTATION_REQUESTED, VolumeLoss, Volumes},
        },
        plan::volumes::{Action, growth},
    },
    error::{Error, ErrorKind, was_written},
    runtime::context::Context,
};

/// Retry delay after a rejected resize. The StorageClass or a quota may have changed by then.
const REJECTED_RESIZE_DELAY: Duration = Duration::from_secs(20);
/// Retry delay after any other failure. The rest of the plan runs in the meantime.
const FAILED_RESIZE_DELAY: Duration = Duration::from_secs(2);
/// Minimum time between leadership transfers. A rollout does not consider cordons, and may move the leadership back.
/// The successor may thus be on a cordoned node too, and without this cooldown leadership would move back and forth.
pub const TRANSFER_COOLDOWN: Duration = Duration::from_secs(30);

pub async fn execute(context: &Context, observed: &Observed, tracker: &mut InfraTracker, action: &Action) -> Result<(), Error> {
    let namespace = observed.namespace();
    match action {
        Action::AwaitGrowth { .. } | Action::AwaitSet { .. } | Action::AwaitClass(_) | Action::Wait(_) => Ok(()),
        Action::Grow { claims, to } | Action::Lower { claims, to } => {
            // A rejected resize does not stop the others.
            let mut combined = Ok(());
            for name in claims {
                let grown = grow(context, observed, find_claim(observed, name)?, *to).await;
                combined = combined.and(grown);
            }
            track_resize(observed, tracker, combined)
        }
        Action::RecreateSet { .. } | Action::ChangeTemplate => {
            let deleted = orphan_pods(context, observed).await;
            tracker.recreating_set = deleted.is_ok();
            track_resize(observed, tracker, deleted)
        }
        Action::DeleteLost { claim: name, loss } => {
            let claim = find_claim(observed, name)?;
            if matches!(loss, VolumeLoss::NodeGone(_)) && lost_node(context, claim).await?.is_none() {
                return Err(Error::Pending(format!("the node of the volume claim {name} is back")));
            }
            delete(context, observed, claim, EventType::Warning, action).await
        }
        Action::DeleteRetired { claim: name, pod } => {
            let pods: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
            let read = pods.get_metadata_opt(pod).await;
            if read.map_err(Error::kubernetes(format!("read Pod {namespace}/{pod}")))?.is_some() {
                return Err(Error::Pending(format!("{pod} still uses the volume claim {name}")));
            }
            delete(context, observed, find_claim(observed, name)?, EventType::Normal, action).await
        }
        Action::DeleteUnused(claim) => delete(context, observed, find_claim(observed, claim)?, EventType::Normal, action).await,
        Action::DeleteOutdated { claim, .. } => {
            Box::pin(classes::confirm_replacement(context, observed)).await?;
            delete(context, observed, find_claim(observed, claim)?, EventType::Normal, action).await
        }
        Action::Modify { claim, class } => classes::modify(context, &namespace, find_claim(observed, claim)?, class).await,
        Action::Evict(pod) => evict(context, &namespace, find_member(observed, pod)?).await,
        Action::DeletePod(pod) => recreate(context, &namespace, find_member(observed, pod)?, "its volume claim was deleted").await,
        Action::ForceDelete { pod, node } => {
            if !is_missing(context, node).await? {
                return Err(Error::Pending(format!("the node of {pod} is back")));
            }
            if force_delete(context, &namespace, find_member(observed, pod)?).await? {
                tracing::info!(namespace, "{action}");
                let cluster = observed.cluster.as_ref();
                let note = format!(
                    "{action}. Kubernetes detaches a network volume from a deleted node only after six minutes: to avoid that wait, taint a \
                     node that is off with node.kubernetes.io/out-of-service before you delete it"
                );
                context.event(cluster, EventType::Warning, "NodeGone", "DeletePod", note).await;
            }
            Ok(())
        }
        Action::TransferLeadership { from, to } | Action::StepDown { from, to } => {
            tracker.next_transfer = Some(Instant::now() + TRANSFER_COOLDOWN);
            let Some((admin, address)) = observed.admin_for(find_member(observed, from)?) else {
                return Ok(());
            };
            let result = admin.transfer_leadership_to(address, to).await;
            result.map_err(Error::member(format!("move leadership away from {from}")))
        }
    }
}

fn find_claim<'a>(observed: &'a Observed, name: &str) -> Result<&'a Claim, Error> {
    let found = observed.claims.iter().find(|claim| claim.name_any() == name);
    found.ok_or_else(|| Error::Pending(format!("the volume claim {name} does not exist")))
}

fn find_member<'a>(observed: &'a Observed, pod: &str) -> Result<&'a Member, Error> {
    let found = observed.members.iter().find(|member| member.pod == pod);
    found.ok_or_else(|| Error::Pending(format!("{pod} does not exist")))
}

/// Records the result of a resize. A rejection does not fail the reconcile: status reports it for as long as the volumes are too small.
fn track_resize(observed: &Observed, tracker: &mut InfraTracker, result: Result<(), Error>) -> Result<(), Error> {
    tracker.generation = observed.cluster.metadata.generation;
    let last_rejection = tracker.resize.take().and_then(|(_, reason)| reason);
    let Err(error) = result else { return Ok(()) };
    if let Error::Kubernetes { action, source } = &error
        && let kube::Error::Api(status) = source.as_ref()
        && (status.code == 403 || error.kind() == ErrorKind::Permanent)
    {
        tracker.resize = Some((
            Instant::now() + REJECTED_RESIZE_DELAY,
            Some(format!("cannot {action}: {}", status.message)),
        ));
        return Ok(());
    }
    tracker.resize = Some((Instant::now() + FAILED_RESIZE_DELAY, last_rejection));
    Err(error)
}

/// The write is conditional on the resource version, because a user may have requested more in the meantime.
async fn grow(context: &Context, observed: &Observed, claim: &Claim, to: u64) -> Result<(), Error> {
    let namespace = observed.namespace();
    let name = claim.name_any();
    let size = quantity::format(to);
    let volumes = Volumes::of(observed);
    let is_automatic = volumes.size < to && to == growth::target(&volumes);
    let patch = json!({
        "metadata": {
            "resourceVersion": claim.resource_version(),
            "annotations": { ANNOTATION_GROWN_TO: is_automatic.then_some(&size), ANNOTATION_REQUESTED: &size },
        },
        "spec": { "resources": { "requests": { "storage": size } } },
    });
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &namespace);
    let patched = api.patch(&name, &PatchParams::default(), &Patch::Merge(patch)).await;
    if was_written(patched, format!("resize the volume claim {name} to {size}"))? {
        tracing::info!(namespace, name, size, "changed the request of a volume claim");
    }
    Ok(())
}

/// Adds the KvCluster as a second owner of the pods, so that they are garbage-collected with it even while they have no StatefulSet. The
/// list bypasses the cache, because a missed pod could not be fixed later.
async fn add_cluster_as_owner(context: &Context, observed: &Observed, set: &StatefulSetInfo) -> Result<(), Error> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace());
    let members = ListParams::default().labels_from(&Selector::from_iter(observed.names().shard_labels(observed.shard)));
    let pods = api
        .list_metadata(&members)
        .await
        .map_err(Error::kubernetes("list the members' pods"))?;
    let owner = observed.cluster.owner_ref(&());
    for pod in pods {
        if !pod.owner_references().iter().any(|owner| Some(&owner.uid) == set.uid.as_ref()) {
            continue;
        }
        let name = pod.name_any();
        let patch =
            Patch::Strategic(json!({ "metadata": { "resourceVersion": pod.resource_version(), "ownerReferences": owner.as_slice() } }));
        let patched = api.patch_metadata(&name, &PatchParams::default(), &patch).await;
        if !was_written(patched, format!("make the KvCluster an owner of {name}"))? {
            return Err(Error::Pending(format!("{name} has just changed")));
        }
    }
    Ok(())
}

async fn orphan_pods(context: &Context, observed: &Observed) -> Result<(), Error> {
    let Some(set) = &observed.stateful_set else { return Ok(()) };
    let namespace = observed.namespace();
    let name = observed.names().stateful_set(observed.shard);
    Box::pin(add_cluster_as_owner(context, observed, set)).await?;
    let Some(live) = Box::pin(read_observed(context, observed)).await? else {
        return Ok(());
    };
    let params = DeleteParams::orphan().preconditions(Preconditions {
        uid: set.uid.clone(),
        resource_version: live.resource_version(),
    });
    let api: Api<StatefulSet> = Api::namespaced(context.client.clone(), &namespace);
    if was_written(
        api.delete(&name, &params).await,
        format!("delete the StatefulSet {name} without its pods"),
    )? {
        tracing::info!(namespace, name, "recreating the StatefulSet with another volume claim template");
    }
    Ok(())
}

async fn delete(context: &Context, observed: &Observed, claim: &Claim, severity: EventType, action: &Action) -> Result<(), Error> {
    let namespace = observed.namespace();
    let name = claim.name_any();
    let cluster = observed.cluster.as_ref();
    // The cache may not show yet that the cluster was paused, scaled up again, or set to retain its PVCs.
    let clusters: Api<KvCluster> = Api::namespaced(context.client.clone(), &namespace);
    let live = clusters.get_metadata(&cluster.name_any()).await;
    let live = live.map_err(Error::kubernetes(format!("read the KvCluster before deleting {name}")))?;
    if live.uid() != cluster.uid() || live.metadata.generation != cluster.metadata.generation {
        return Err(Error::Pending("the KvCluster has just changed".to_owned()));
    }
    let params = DeleteParams::default().preconditions(Preconditions {
        uid: claim.uid(),
        resource_version: claim.resource_version(),
    });
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &namespace);
    if was_written(api.delete(&name, &params).await, format!("delete the volume claim {name}"))? {
        tracing::info!(namespace, "{action}");
        context
            .event(cluster, severity, "VolumeDeleted", "DeleteVolume", action.to_string())
            .await;
    }
    Ok(())
}
