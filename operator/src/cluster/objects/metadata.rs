//! The metadata that all objects of a cluster have: its namespace, its labels, its KvCluster as the owner; and how they select by labels.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use kvfleet_crds::names::Labels;

use super::inherited::apply_to;
use crate::cluster::validate::Validated;

/// The metadata of an object of the cluster.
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

/// What selects the objects with these labels.
pub(super) fn matching(labels: Labels) -> LabelSelector {
    LabelSelector {
        match_labels: Some(labels),
        ..LabelSelector::default()
    }
}
