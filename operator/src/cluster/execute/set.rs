//! The one writer of the StatefulSet.
//!
//! In: the set as it is to be, and as it was seen. Out: the API server holds it, without what was added by hand. Absent: the decision.

use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::Pod},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::{
    Api, ResourceExt,
    api::{ListParams, Patch, PatchParams},
};
use kvfleet_crds::names::{LABEL_MANAGED_BY, MANAGER};
use serde_json::{Value, json};

use crate::{
    cluster::observe::{pods::ANNOTATION_EDITED, seen_set::SeenSet},
    error::Error,
    runtime::{
        apply::{apply, difference, was_applied},
        context::Context,
    },
};

/// The claim template of a set cannot be changed: another size has to wait until the set is made again.
pub fn keep_claim_size(wanted: &mut StatefulSet, seen: Option<&SeenSet>) {
    let claim = wanted
        .spec
        .as_mut()
        .and_then(|spec| spec.volume_claim_templates.as_mut()?.first_mut());
    let size = claim.and_then(|claim| claim.spec.as_mut()?.resources.as_mut()?.requests.as_mut()?.get_mut("storage"));
    if let (Some(size), Some(kept)) = (size, seen.and_then(|seen| seen.claim_size.clone())) {
        *size = Quantity(kept);
    }
}

/// Whether it has to be written.
///
/// # Errors
/// [`Error::NotOwned`]; [`Error::Kubernetes`].
pub async fn differs(context: &Context, wanted: &StatefulSet, seen: Option<&SeenSet>) -> Result<bool, Error> {
    Ok(difference(context, wanted).await?.is_some() || seen.is_none_or(|seen| seen.edited))
}

/// Writes a set that [`differs`] has found to be ours.
///
/// # Errors
/// [`Error::NotOwned`]; [`Error::Kubernetes`].
pub async fn write(context: &Context, wanted: &StatefulSet, seen: &mut Option<SeenSet>) -> Result<(), Error> {
    // Only where another manager owns fields: a webhook that has changed since the last write is no edit, and restarts nothing.
    if let Some(seen) = seen.as_mut().filter(|seen| seen.edited) {
        // First: afterwards nothing tells that the template was edited.
        Box::pin(mark_edited_pods(context, wanted, seen)).await?;
        let (namespace, name) = (wanted.namespace().unwrap_or_default(), wanted.name_any());
        let api: Api<StatefulSet> = Api::namespaced(context.client.clone(), &namespace);
        let stored = api.patch(&name, &PatchParams::apply(MANAGER), &put_back(wanted, seen)).await;
        let stored = stored.map_err(Error::kubernetes(format!("put back StatefulSet {namespace}/{name}")))?;
        *seen = SeenSet {
            edited: false,
            ..SeenSet::of(&stored)
        };
    }
    Box::pin(apply(context, wanted.clone())).await
}

fn put_back(wanted: &StatefulSet, seen: &SeenSet) -> Patch<Value> {
    let mut spec = json!(wanted.spec);
    if let Some(spec) = spec.as_object_mut() {
        spec.insert("$patch".to_owned(), json!("replace"));
    }
    Patch::Strategic(json!({"metadata": {"uid": seen.uid}, "spec": spec}))
}

/// Pods of an edited template bear the spec's hash like any other. The mark makes them outdated, and a rollout restarts them.
async fn mark_edited_pods(context: &Context, wanted: &StatefulSet, seen: &SeenSet) -> Result<(), Error> {
    let (namespace, name) = (wanted.namespace().unwrap_or_default(), wanted.name_any());
    let failed = || Error::kubernetes(format!("put back StatefulSet {namespace}/{name}"));
    let sets: Api<StatefulSet> = Api::namespaced(context.client.clone(), &namespace);
    let live = sets.get_opt(&name).await.map_err(failed())?;
    // What the operator itself renders differently restarts nothing.
    let Some(live) = live.filter(|live| live.uid() == seen.uid && was_applied(live, wanted)) else {
        return Ok(());
    };
    // A dry run fills in the defaults, and what webhooks add.
    let sound = sets
        .patch(&name, &PatchParams::apply(MANAGER).dry_run(), &put_back(wanted, seen))
        .await;
    let Some(revision) = edited_revision(&live, &sound.map_err(failed())?) else {
        return Ok(());
    };
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
    let made = ListParams::default().labels(&format!("controller-revision-hash={revision},{LABEL_MANAGED_BY}={MANAGER}"));
    for pod in pods.list_metadata(&made).await.map_err(failed())? {
        let mark = json!({ "metadata": { "resourceVersion": pod.resource_version(), "annotations": { ANNOTATION_EDITED: "true" } } });
        let marked = pods
            .patch_metadata(&pod.name_any(), &PatchParams::default(), &Patch::Merge(mark))
            .await;
        marked.map_err(failed())?;
    }
    Ok(())
}

/// The label of the pods of a template that is not the sound one. Until Kubernetes has seen the edit, status names that of the sound pods.
fn edited_revision(live: &StatefulSet, sound: &StatefulSet) -> Option<String> {
    let status = live
        .status
        .as_ref()
        .filter(|status| status.observed_generation == live.metadata.generation)?;
    let is_edited = live.spec.as_ref()?.template != sound.spec.as_ref()?.template;
    status.update_revision.clone().filter(|_| is_edited)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{
        fixtures::observed,
        observe::pods::{is_outdated, see},
    };

    #[test]
    fn only_pods_of_an_edited_template_become_outdated() {
        let set = |replicas: u32, class: &str, noticed: u32| -> StatefulSet {
            let spec = json!({ "replicas": replicas, "template": { "spec": { "priorityClassName": class } } });
            let status = json!({ "observedGeneration": noticed, "updateRevision": "r" });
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
            let seen = see(&serde_json::from_value(pod).unwrap(), None);
            assert_eq!(is_outdated(&observed("{storage: {size: 1Gi}}"), &seen, "h"), outdated);
        }
    }
}
