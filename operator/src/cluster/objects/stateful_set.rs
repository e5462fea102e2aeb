//! Builds a shard's StatefulSet.
//!
//! Pod management is `Parallel`, because a member is ready only with a quorum. Updates are `OnDelete`, because Kubernetes does not know
//! which member is the primary. PVCs are always retained, because a manual scale-down would otherwise destroy the data of a majority.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::{
        apps::v1::{StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec, StatefulSetUpdateStrategy},
        core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec, PodTemplateSpec, VolumeResourceRequirements},
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta},
};
use kvfleet_crds::names::{ClusterNames, LABEL_CLUSTER_ID, with_label};

use super::metadata::{matching, metadata};
use crate::cluster::{observe::classes::VolumeClasses, validate::Validated};

pub(super) fn build(validated: &Validated, template: PodTemplateSpec) -> StatefulSet {
    let names = &validated.names;
    let retain = || Some("Retain".to_owned());
    let has_volumes = !validated.spec.storage.is_in_memory();
    let mut metadata = metadata(validated, names.stateful_set(validated.shard), names.shard_labels(validated.shard));
    if has_volumes {
        VolumeClasses::of_spec(&validated.spec.storage).annotate(&mut metadata);
    }
    StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            replicas: i32::try_from(validated.members).ok(),
            service_name: Some(names.peers_service()),
            selector: matching(names.shard_selector(validated.shard)),
            template,
            volume_claim_templates: has_volumes.then(|| vec![claim(validated)]),
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                rolling_update: None,
            }),
            persistent_volume_claim_retention_policy: has_volumes.then(|| StatefulSetPersistentVolumeClaimRetentionPolicy {
                when_deleted: retain(),
                when_scaled: retain(),
            }),
            revision_history_limit: Some(3),
            ..StatefulSetSpec::default()
        }),
        status: None,
    }
}

/// The PVC template. It carries the cluster id, because PVCs outlive every other record of it.
fn claim(validated: &Validated) -> PersistentVolumeClaim {
    let storage = &validated.spec.storage;
    let labels = with_label(
        validated.names.shard_labels(validated.shard),
        LABEL_CLUSTER_ID,
        &validated.cluster_id,
    );
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(ClusterNames::claim_template().to_owned()),
            labels: Some(labels),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: storage.storage_class_name.clone(),
            volume_attributes_class_name: storage.volume_attributes_class_name.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some(BTreeMap::from([(
                    "storage".to_owned(),
                    Quantity(kvfleet_units::quantity::format(validated.storage_bytes)),
                )])),
                limits: None,
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    }
}
