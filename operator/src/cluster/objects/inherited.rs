//! Applies `inheritedMetadata` to one object.
//!
//! Each object lists its inherited keys in two annotations. A key that is removed from the spec can thus be removed from pods and PVCs,
//! whose fields the StatefulSet controller owns, without touching keys that others have set.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kvfleet_crds::{
    KvClusterSpec,
    cluster::InheritedMetadata,
    names::{ANNOTATION_INHERITED_ANNOTATIONS, ANNOTATION_INHERITED_LABELS, LABEL_APPLICATION, LABEL_INSTANCE, LABEL_MANAGED_BY, Labels},
};
use serde_json::{Map, Value, json};

/// Returns the metadata that pods inherit. `podLabels` and `podAnnotations` take precedence.
pub fn for_pods(spec: &KvClusterSpec) -> InheritedMetadata {
    let mut inherited = spec.inherited_metadata.clone();
    inherited.labels.retain(|key, _| !spec.pod_labels.contains_key(key));
    inherited.annotations.retain(|key, _| !spec.pod_annotations.contains_key(key));
    inherited
}

/// Replaces the object's inherited labels and annotations.
pub fn apply_to(metadata: &mut ObjectMeta, inherited: &InheritedMetadata) {
    let mut labels = metadata.labels.take().unwrap_or_default();
    let mut annotations = metadata.annotations.take().unwrap_or_default();
    let lists = [ANNOTATION_INHERITED_LABELS, ANNOTATION_INHERITED_ANNOTATIONS];
    let [old_labels, old_annotations] = lists.map(|list| annotations.remove(list).unwrap_or_default());
    let keys = [
        replace(&mut labels, &old_labels, &inherited.labels),
        replace(&mut annotations, &old_annotations, &inherited.annotations),
    ];
    annotations.extend(lists.map(str::to_owned).into_iter().zip(keys).filter(|(_, keys)| !keys.is_empty()));
    metadata.labels = (!labels.is_empty()).then_some(labels);
    metadata.annotations = (!annotations.is_empty()).then_some(annotations);
}

/// Returns the new list of keys.
fn replace(entries: &mut Labels, listed: &str, desired: &Labels) -> String {
    // The list can be edited manually, and must not remove the keys that identify a PVC's cluster.
    for key in listed.split(',').filter(|key| !is_reserved(key)) {
        entries.remove(key);
    }
    entries.extend(desired.clone());
    desired.keys().map(String::as_str).collect::<Vec<_>>().join(",")
}

fn is_reserved(key: &str) -> bool {
    key.starts_with("kvfleet.dev/") || [LABEL_APPLICATION, LABEL_INSTANCE, LABEL_MANAGED_BY].contains(&key)
}

/// Returns the merge patch that updates the inherited metadata of `live`, or `None` if it is up to date.
pub fn patch(live: &ObjectMeta, inherited: &InheritedMetadata) -> Option<Value> {
    let mut desired = ObjectMeta {
        labels: live.labels.clone(),
        annotations: live.annotations.clone(),
        ..ObjectMeta::default()
    };
    apply_to(&mut desired, inherited);
    let labels = changes(live.labels.as_ref(), desired.labels.unwrap_or_default());
    let annotations = changes(live.annotations.as_ref(), desired.annotations.unwrap_or_default());
    let differs = !labels.is_empty() || !annotations.is_empty();
    // Conditional on the resource version: a stale key list would leave an unlisted key behind.
    differs.then(|| json!({ "metadata": { "resourceVersion": live.resource_version, "labels": labels, "annotations": annotations } }))
}

fn changes(live: Option<&Labels>, mut desired: Labels) -> Map<String, Value> {
    let mut changes = Map::new();
    for (key, value) in live.into_iter().flatten() {
        let new = desired.remove(key);
        if new.as_ref() != Some(value) {
            changes.insert(key.clone(), json!(new));
        }
    }
    changes.extend(desired.into_iter().map(|(key, value)| (key, Value::String(value))));
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_json<T: serde::de::DeserializeOwned>(value: Value) -> T {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn only_inherited_keys_are_removed() {
        let mut live: ObjectMeta = from_json(json!({"resourceVersion": "7", "labels": {"theirs": "x"}}));
        let first = from_json(json!({"labels": {"team": "a", "cost": "1"}, "annotations": {"note": "n"}}));
        apply_to(&mut live, &first);
        assert_eq!(patch(&live, &first), None);
        let expected = json!({"metadata": {
            "resourceVersion": "7",
            "labels": {"team": "b", "cost": null},
            "annotations": {"note": null, ANNOTATION_INHERITED_LABELS: "team", ANNOTATION_INHERITED_ANNOTATIONS: null},
        }});
        assert_eq!(patch(&live, &from_json(json!({"labels": {"team": "b"}}))), Some(expected));
    }

    #[test]
    fn forged_key_list_removes_no_reserved_key() {
        let reserved =
            json!({"labels": {"kvfleet.dev/cluster-id": "1", LABEL_INSTANCE: "prod"}, "annotations": {"kvfleet.dev/formed": "true"}});
        let mut live: ObjectMeta = from_json(reserved.clone());
        live.annotations.as_mut().unwrap().extend(from_json::<Labels>(json!({
            ANNOTATION_INHERITED_LABELS: "kvfleet.dev/cluster-id,app.kubernetes.io/instance",
            ANNOTATION_INHERITED_ANNOTATIONS: "kvfleet.dev/formed",
        })));
        apply_to(&mut live, &InheritedMetadata::default());
        assert_eq!(live, from_json(reserved));
    }
}
