//! Extracts a [`StatefulSetInfo`]. The cache holds only metadata, so the StatefulSet is read once per generation.

use k8s_openapi::{api::apps::v1::StatefulSet, apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry};
use kube::{Api, ResourceExt};
use kvfleet_crds::names::{ANNOTATION_SPEC_HASH, MANAGER};

use super::{
    StatefulSetInfo,
    classes::VolumeClasses,
    pod_defaults,
    pods::{ANNOTATION_AMOUNTS, ANNOTATION_IMAGE, container_image},
};
use crate::{
    error::Error,
    runtime::{context::Context, key::Key},
};

/// The annotation that `kubectl rollout restart` puts into a pod template.
pub const ANNOTATION_RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// Written only by operator 0.1.0.
const ANNOTATION_MEMBERS: &str = "kvfleet.dev/members";

impl StatefulSetInfo {
    pub fn of(set: &StatefulSet) -> Self {
        let spec = set.spec.as_ref();
        let claim = spec.and_then(|spec| spec.volume_claim_templates.as_ref()?.first()?.spec.as_ref());
        let is_applied =
            |entry: &ManagedFieldsEntry| entry.manager.as_deref() == Some(MANAGER) && entry.operation.as_deref() == Some("Apply");
        let others = set.metadata.managed_fields.iter().flatten().filter(|entry| !is_applied(entry));
        let edits: Vec<_> = others.filter_map(|entry| entry.fields_v1.as_ref()?.0.get("f:spec")).collect();
        let restart = format!(
            "/f:template/f:metadata/f:annotations/f:{}",
            ANNOTATION_RESTARTED_AT.replace('/', "~1")
        );
        let annotations = spec.and_then(|spec| spec.template.metadata.as_ref()?.annotations.as_ref());
        let annotation = |key: &str| annotations?.get(key).cloned();
        // In a template of an earlier operator release, the request may be months old, and an upgrade must restart nothing.
        let is_requested = annotation(ANNOTATION_IMAGE).is_some() && edits.iter().any(|fields| fields.pointer(&restart).is_some());
        let own = set.annotations();
        StatefulSetInfo {
            uid: set.metadata.uid.clone(),
            generation: set.metadata.generation,
            deleting: set.metadata.deletion_timestamp.is_some(),
            replicas: spec.and_then(|spec| u32::try_from(spec.replicas?).ok()).unwrap_or_default(),
            claim_size: claim.and_then(|claim| Some(claim.resources.as_ref()?.requests.as_ref()?.get("storage")?.0.clone())),
            claim_classes: VolumeClasses::of_template(set),
            created: set.metadata.creation_timestamp.as_ref().map(|at| at.0),
            edited: edits
                .iter()
                .filter_map(|fields| fields.as_object())
                .any(|fields| fields.keys().any(|field| field != "f:replicas")),
            restarted_at: annotation(ANNOTATION_RESTARTED_AT).filter(|_| is_requested),
            spec_hash: annotation(ANNOTATION_SPEC_HASH),
            image: annotation(ANNOTATION_IMAGE).or_else(|| container_image(spec?.template.spec.as_ref()?)),
            amounts: annotation(ANNOTATION_AMOUNTS),
            pod_defaults: pod_defaults::recorded_in(annotations),
            applied_by_0_1: own.get(ANNOTATION_IMAGE).filter(|_| own.contains_key(ANNOTATION_MEMBERS)).cloned(),
        }
    }
}

/// Updates `info`. A StatefulSet that is not in the cache is read too, because its labels may have been removed.
pub async fn refresh(context: &Context, key: &Key, info: &mut Option<StatefulSetInfo>) -> Result<(), Error> {
    if let (Some(cached), Some(info)) = (context.caches.stateful_set(key), info.as_mut())
        && cached.metadata.uid == info.uid
        && cached
            .metadata
            .generation
            .is_some_and(|generation| Some(generation) <= info.generation)
    {
        info.deleting |= cached.metadata.deletion_timestamp.is_some();
        return Ok(());
    }
    let (namespace, name) = key;
    let live = Api::<StatefulSet>::namespaced(context.client.clone(), namespace)
        .get_opt(name)
        .await;
    *info = live
        .map_err(Error::kubernetes(format!("read StatefulSet {namespace}/{name}")))?
        .as_ref()
        .map(StatefulSetInfo::of);
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn restart_counts_only_from_other_manager_on_current_template() {
        for (manager, operation, other_annotation, expected) in [
            ("kubectl-rollout", "Update", ANNOTATION_IMAGE, Some("now")),
            ("kubectl-rollout", "Update", ANNOTATION_SPEC_HASH, None),
            (MANAGER, "Apply", ANNOTATION_IMAGE, None),
        ] {
            let owned = json!({ "f:annotations": { format!("f:{ANNOTATION_RESTARTED_AT}"): {} } });
            let fields = json!({ "f:spec": { "f:template": { "f:metadata": owned } } });
            let set = json!({
                "metadata": { "managedFields": [{ "manager": manager, "operation": operation, "fieldsV1": fields }] },
                "spec": { "template": { "metadata": { "annotations": { ANNOTATION_RESTARTED_AT: "now", other_annotation: "x" } } } },
            });
            let info = StatefulSetInfo::of(&serde_json::from_value(set).unwrap());
            assert_eq!(info.restarted_at.as_deref(), expected, "{manager} {other_annotation}");
        }
    }
}
