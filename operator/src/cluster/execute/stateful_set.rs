//! Writes the StatefulSet, and reverts fields that were added manually. No other module applies it.

use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{Pod, PodTemplateSpec},
    },
    apimachinery::pkg::api::resource::Quantity,
};
use kube::{
    Api, ResourceExt,
    api::{ListParams, Patch, PatchParams},
    core::{PartialObjectMeta, Selector},
    runtime::events::EventType,
};
use kvfleet_crds::names::{LABEL_MANAGED_BY, MANAGER};
use serde_json::{Value, json};

use crate::{
    cluster::observe::{
        Observed, StatefulSetInfo,
        pods::{ANNOTATION_EDITED, ANNOTATION_RESTART},
        stateful_set::ANNOTATION_RESTARTED_AT,
    },
    error::Error,
    runtime::{
        apply::{adopt_if_orphan, apply_at, difference, was_applied},
        context::Context,
    },
};

/// Keeps the current size and classes in the PVC template, which is immutable. New ones have to wait until the StatefulSet is recreated.
pub fn keep_claim_template(desired: &mut StatefulSet, info: Option<&StatefulSetInfo>) {
    let claim = desired
        .spec
        .as_mut()
        .and_then(|spec| spec.volume_claim_templates.as_mut()?.first_mut()?.spec.as_mut());
    let Some(claim) = claim else { return };
    let Some(info) = info else { return };
    let size = claim
        .resources
        .as_mut()
        .and_then(|resources| resources.requests.as_mut()?.get_mut("storage"));
    if let (Some(size), Some(current_size)) = (size, info.claim_size.clone()) {
        *size = Quantity(current_size);
    }
    if let Some(classes) = &info.claim_classes {
        claim.storage_class_name.clone_from(&classes.storage);
        claim.volume_attributes_class_name.clone_from(&classes.attributes);
        classes.annotate(&mut desired.metadata);
    }
}

/// Whether the StatefulSet has to be written.
///
/// # Errors
/// [`Error::NotOwned`] if it has another owner.
pub async fn differs(context: &Context, desired: &StatefulSet, info: Option<&StatefulSetInfo>) -> Result<bool, Error> {
    Ok(difference(context, desired).await?.is_some() || info.is_none_or(|info| info.edited))
}

/// Reads the StatefulSet, so that a write can be conditional on its resource version.
///
/// # Errors
/// [`Error::Stale`] if it was replaced or scaled up after the observation. Status must record `mostPods` before that is reverted, or the
/// new PVCs would never be deleted.
pub(super) async fn read_observed(context: &Context, observed: &Observed) -> Result<Option<StatefulSet>, Error> {
    let namespace = observed.namespace();
    let name = observed.names().stateful_set(observed.shard);
    let live = Api::<StatefulSet>::namespaced(context.client.clone(), &namespace)
        .get_opt(&name)
        .await;
    let live = live.map_err(Error::kubernetes(format!("read StatefulSet {namespace}/{name}")))?;
    let is_observed = |live: StatefulSetInfo| {
        observed
            .stateful_set
            .as_ref()
            .is_some_and(|seen| live.uid == seen.uid && live.replicas <= seen.replicas)
    };
    if live.as_ref().map(StatefulSetInfo::of).is_none_or(is_observed) {
        Ok(live)
    } else {
        Err(Error::Stale)
    }
}

/// Writes the StatefulSet, whose ownership [`differs`] has checked. A `kubectl rollout restart` request is moved from the template to the
/// pods, where it outlives the StatefulSet and the operator process.
pub async fn write(context: &Context, observed: &Observed, desired: &StatefulSet, info: &mut Option<StatefulSetInfo>) -> Result<(), Error> {
    // Without `info`, the next reconcile reads the StatefulSet even if the cache lags.
    let live = read_observed(context, observed).await.inspect_err(|_| *info = None)?;
    let mut version = live.as_ref().and_then(ResourceExt::resource_version);
    // Revert only if another field manager owns fields. A webhook that has changed since the last write is not an edit, and restarts
    // nothing.
    if let Some((info, live)) = info.as_mut().filter(|info| info.edited).zip(live) {
        let namespace = desired.namespace().unwrap_or_default();
        let name = desired.name_any();
        let failed = || Error::kubernetes(format!("revert StatefulSet {namespace}/{name}"));
        let api: Api<StatefulSet> = Api::namespaced(context.client.clone(), &namespace);
        // Mark the pods first: after the revert, nothing shows that the template was edited.
        Box::pin(mark_edited_pods(context, desired, &live)).await?;
        // `podAnnotations` may have the same key.
        let from_spec = desired
            .spec
            .as_ref()
            .and_then(|spec| spec.template.metadata.as_ref()?.annotations.as_ref()?.get(ANNOTATION_RESTARTED_AT));
        let restarted_at = StatefulSetInfo::of(&live).restarted_at.filter(|value| Some(value) != from_spec);
        if let Some(restarted_at) = &restarted_at {
            let selector = Selector::from_iter(observed.names().shard_labels(observed.shard));
            let is_older = |pod: &PartialObjectMeta<Pod>| pod.annotations().get(ANNOTATION_RESTARTED_AT) != Some(restarted_at);
            mark_pods(context, &namespace, &selector.to_string(), ANNOTATION_RESTART, is_older).await?;
        }
        let mut patch = revert_patch(desired, &live);
        // A restart that is requested after the read must not be overwritten.
        if let Some(Value::Object(metadata)) = patch.get_mut("metadata") {
            metadata.insert("resourceVersion".to_owned(), json!(live.resource_version()));
        }
        let stored = api.patch(&name, &PatchParams::apply(MANAGER), &Patch::Strategic(patch)).await;
        let stored = stored.map_err(failed())?;
        version = stored.resource_version();
        *info = StatefulSetInfo {
            edited: false,
            ..StatefulSetInfo::of(&stored)
        };
        if restarted_at.is_some() {
            let note = format!("a restart of StatefulSet {name} was requested: its members restart one at a time, like in any rollout");
            let cluster = observed.cluster.as_ref();
            context.event(cluster, EventType::Normal, "RestartRequested", "Restart", note).await;
        }
    }
    Box::pin(apply_at(context, desired, version)).await
}

/// Changes only the size of the observed StatefulSet, and returns its new state. `desired` provides the name and the owner.
pub async fn scale(context: &Context, observed: &Observed, desired: &StatefulSet, replicas: u32) -> Result<StatefulSetInfo, Error> {
    // This also fails if the StatefulSet has another owner.
    Box::pin(adopt_if_orphan(context, desired)).await?;

    let namespace = observed.namespace();
    let name = desired.name_any();
    let uid = observed.stateful_set.as_ref().and_then(|set| set.uid.as_ref());
    let patch = Patch::Merge(json!({ "metadata": { "uid": uid }, "spec": { "replicas": replicas } }));
    let api: Api<StatefulSet> = Api::namespaced(context.client.clone(), &namespace);
    let scaled = api.patch(&name, &PatchParams::apply(MANAGER), &patch).await;
    let scaled = scaled.map_err(Error::kubernetes(format!("scale StatefulSet {namespace}/{name}")))?;
    Ok(StatefulSetInfo::of(&scaled))
}

/// A strategic merge patch that replaces the spec.
fn revert_patch(desired: &StatefulSet, live: &StatefulSet) -> Value {
    let mut spec = json!(desired.spec);
    if let Some(spec) = spec.as_object_mut() {
        spec.insert("$patch".to_owned(), json!("replace"));
    }
    json!({"metadata": {"uid": live.uid()}, "spec": spec})
}

/// Marks the pods of an edited template as outdated, so that a rollout restarts them. Their spec hash alone would look current.
async fn mark_edited_pods(context: &Context, desired: &StatefulSet, live: &StatefulSet) -> Result<(), Error> {
    // A difference in the operator's own rendering must not restart pods.
    if !was_applied(live, desired) {
        return Ok(());
    }
    let namespace = desired.namespace().unwrap_or_default();
    let name = desired.name_any();
    let sets: Api<StatefulSet> = Api::namespaced(context.client.clone(), &namespace);
    // A dry run fills in the defaults and the changes of webhooks.
    let patch = Patch::Strategic(revert_patch(desired, live));
    let reverted = sets.patch(&name, &PatchParams::apply(MANAGER).dry_run(), &patch).await;
    let reverted = reverted.map_err(Error::kubernetes(format!("revert StatefulSet {namespace}/{name}")))?;
    let Some(revision) = edited_revision(live, &reverted) else {
        return Ok(());
    };
    let selector = format!("controller-revision-hash={revision},{LABEL_MANAGED_BY}={MANAGER}");
    mark_pods(context, &namespace, &selector, ANNOTATION_EDITED, |_| true).await
}

/// Annotates the selected pods that pass `filter`. They are listed uncached, because the cache may lack a new one.
async fn mark_pods(
    context: &Context,
    namespace: &str,
    selector: &str,
    annotation: &str,
    filter: impl Fn(&PartialObjectMeta<Pod>) -> bool,
) -> Result<(), Error> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), namespace);
    let pods = api.list_metadata(&ListParams::default().labels(selector)).await;
    for pod in pods.map_err(Error::kubernetes("list the members' pods"))? {
        if filter(&pod) && !pod.annotations().contains_key(annotation) {
            let mark = json!({ "metadata": { "resourceVersion": pod.resource_version(), "annotations": { annotation: "true" } } });
            let name = pod.name_any();
            let marked = api.patch_metadata(&name, &PatchParams::default(), &Patch::Merge(mark)).await;
            marked.map_err(Error::kubernetes(format!("mark Pod {namespace}/{name} for a restart")))?;
        }
    }
    Ok(())
}

/// The pod template without the annotation of `kubectl rollout restart`, which changes nothing in a pod.
fn template(set: &StatefulSet) -> Option<PodTemplateSpec> {
    let mut template = set.spec.as_ref()?.template.clone();
    if let Some(annotations) = template.metadata.as_mut().and_then(|metadata| metadata.annotations.as_mut()) {
        annotations.remove(ANNOTATION_RESTARTED_AT);
    }
    Some(template)
}

/// Returns the revision label of the pods of an edited template. `None` until the StatefulSet controller has observed the edit, because
/// until then status has the revision of the unedited pods.
fn edited_revision(live: &StatefulSet, reverted: &StatefulSet) -> Option<String> {
    let status = live
        .status
        .as_ref()
        .filter(|status| status.observed_generation == live.metadata.generation)?;
    let is_edited = template(live)? != template(reverted)?;
    if is_edited { status.update_revision.clone() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{
        fixtures::observed,
        observe::pods::{is_outdated, pod_info},
    };

    #[test]
    fn only_pods_of_edited_template_are_outdated() {
        let set = |replicas: u32, class: &str, observed_generation: u32| -> StatefulSet {
            let spec = json!({ "replicas": replicas, "template": { "spec": { "priorityClassName": class } } });
            let status = json!({ "observedGeneration": observed_generation, "updateRevision": "r" });
            serde_json::from_value(json!({ "metadata": { "generation": 2 }, "spec": spec, "status": status })).unwrap()
        };
        for (live, revision) in [
            (set(3, "edit", 2), Some("r")),
            (set(3, "edit", 1), None),
            (set(5, "sound", 2), None),
        ] {
            assert_eq!(edited_revision(&live, &set(3, "sound", 2)).as_deref(), revision);
        }
        for (annotation, outdated) in [(ANNOTATION_EDITED, true), ("another", false)] {
            let pod = json!({ "metadata": { "annotations": { "kvfleet.dev/spec-hash": "h", annotation: "true" } } });
            let info = pod_info(&serde_json::from_value(pod).unwrap(), None);
            assert_eq!(is_outdated(&observed("{storage: {size: 1Gi}}"), &info, "h"), outdated);
        }
    }
}
