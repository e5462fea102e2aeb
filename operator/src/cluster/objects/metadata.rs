//! Metadata and label selectors that all objects of a cluster share.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use kvfleet_crds::names::Labels;

use super::inherited::apply_to;
use crate::cluster::validate::Validated;

/// Builds metadata with the cluster's namespace, the KvCluster as the owner, and `inheritedMetadata`.
pub(super) fn metadata(validated: &Validated, name: String, labels: Labels) -> ObjectMeta {
    let mut metadata = ObjectMeta {
        name: Some(name),
        namespace: Some(validated.namespace.clone()),
        labels: Some(labels),
        owner_references: Some(vec![validated.owner.clone()]),
        ..ObjectMeta::default()
    };
    apply_to(&mut metadata, &validated.spec.inherited_metadata);
    metadata
}

pub fn matching(labels: Labels) -> LabelSelector {
    LabelSelector {
        match_labels: Some(labels),
        ..LabelSelector::default()
    }
}
