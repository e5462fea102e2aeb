//! Combines the settings that a kvbackup pod inherits from the members with the `pod` field of its resource.

use k8s_openapi::api::core::v1::PodSpec;
use kvfleet_crds::names::{BACKUP_APPLICATION, Labels, NODE_APPLICATION};

use super::{bucket, workload::Workload};
use crate::cluster::objects::{placement, pod::shared_spec};

/// Returns the pod's spec, without containers and volumes.
pub fn spec(workload: &Workload, image: &str) -> PodSpec {
    let settings = &workload.settings;
    let config = workload.config;
    let mut pod = shared_spec(&workload.cluster.spec, &workload.cluster_names(), &config.node_image_pull_secrets);
    // The namespace's default account may have the cloud identity, or the pull secret of the image.
    let has_identity = bucket::of(workload.repository).is_some_and(|bucket| bucket.workload_identity);
    if settings.service_account_name.is_some() || has_identity || settings.image.is_some() {
        pod.service_account_name.clone_from(&settings.service_account_name);
    }
    // A repository's volume may be bound to a node on which no member may run.
    if !settings.node_selector.is_empty() || workload.repository.volume.is_some() {
        pod.node_selector = Some(placement::on_linux(&settings.node_selector));
        pod.affinity = None;
    }
    for toleration in settings
        .tolerations
        .iter()
        .filter(|own| !workload.cluster.spec.tolerations.contains(own))
    {
        pod.tolerations.get_or_insert_default().push(toleration.clone());
    }
    // The operator's images are all built for the same architectures.
    let is_chosen = pod
        .node_selector
        .iter()
        .any(|selector| selector.contains_key(placement::LABEL_ARCHITECTURE));
    if !config.node_image_architectures.is_empty() && workload.is_operator_image(image) && !is_chosen {
        placement::require_architecture(pod.affinity.get_or_insert_default(), &config.node_image_architectures);
    }
    pod
}

/// The workload's own labels come last, so that no Service, budget or policy of the members selects the pod.
pub fn labels(workload: &Workload) -> Labels {
    let mut labels = workload.cluster.spec.inherited_metadata.labels.clone();
    labels.extend(workload.cluster.spec.pod_labels.clone());
    if workload.repository.azure.as_ref().is_some_and(|azure| azure.workload_identity) {
        // Azure's webhook injects the token only into pods with this label.
        labels.insert("azure.workload.identity/use".to_owned(), "true".to_owned());
    }
    labels.extend(workload.settings.labels.clone());
    labels.extend(workload.own_labels());
    labels
}

pub fn annotations(workload: &Workload) -> Labels {
    let cluster = &workload.cluster.spec;
    let mut annotations = cluster.inherited_metadata.annotations.clone();
    annotations.extend(cluster.pod_annotations.iter().filter_map(|(key, value)| match key.split_once('/') {
        // The pod has no metrics port.
        Some(("prometheus.io", _)) => None,
        Some(("kubectl.kubernetes.io", "default-container")) => Some((key.clone(), BACKUP_APPLICATION.to_owned())),
        // The API server rejects an AppArmor annotation for a container that the pod does not have.
        Some((prefix, NODE_APPLICATION)) => Some((format!("{prefix}/{BACKUP_APPLICATION}"), value.clone())),
        _ => Some((key.clone(), value.clone())),
    }));
    annotations.extend(workload.settings.annotations.clone());
    annotations
}
