//! Finds the pods through which Velero fills the volume of a repository.
//!
//! Its File System Backup restores a volume only through the pod that it was copied from. If that pod is deleted, the volume stays
//! incomplete, and a later agent reports no error.

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt, api::ListParams};
use kvfleet_crds::{
    backup::Repository,
    names::{BACKUP_APPLICATION, LABEL_APPLICATION, LABEL_MANAGED_BY, MANAGER},
};

use crate::{
    cluster::{has_ended, is_filling},
    error::Error,
    runtime::context::Context,
};

/// Whether Velero still copies files into a claim of this pod.
pub fn fills_claim(pod: &Pod) -> bool {
    is_filling(pod) && claims(pod).next().is_some() && !has_ended(pod) && pod.metadata.deletion_timestamp.is_none()
}

/// Whether the repository is on a claim of this pod.
pub fn mounts(pod: &Pod, repository: &Repository) -> bool {
    let volume = repository.volume.as_ref();
    volume.is_some_and(|volume| claims(pod).any(|claim| claim == volume.claim_name))
}

fn claims(pod: &Pod) -> impl Iterator<Item = &str> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes.filter_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.as_str()))
}

/// Returns a message for the status if a kvbackup pod fills a claim and `is_relevant`.
///
/// It reads from the API server, because the pod cache may lag behind the objects that were restored after the pod.
pub async fn find(context: &Context, namespace: &str, is_relevant: impl Fn(&Pod) -> bool) -> Result<Option<String>, Error> {
    let own = ListParams::default().labels(&format!("{LABEL_MANAGED_BY}={MANAGER},{LABEL_APPLICATION}={BACKUP_APPLICATION}"));
    let pods = Api::<Pod>::namespaced(context.client.clone(), namespace).list(&own).await;
    let pods = pods.map_err(Error::kubernetes(format!("list the kvbackup pods of {namespace}")))?;

    let filling = pods.iter().find(|pod| fills_claim(pod) && is_relevant(pod));
    Ok(filling.map(|pod| {
        let name = pod.name_any();
        format!("the pod {name} waits in restore-wait until Velero has filled the repository's volume: do not delete it, and see Velero's restore")
    }))
}
