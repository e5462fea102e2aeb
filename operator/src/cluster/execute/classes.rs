//! The checks and writes that are specific to a change of class.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;

use crate::{
    cluster::observe::{Claim, Observed, classes::VolumeClasses, live_claims, volumes::Volumes},
    error::{Error, was_written},
    runtime::context::Context,
};

/// Confirms with uncached reads that the classes exist, and that no other member's PVC is being replaced.
pub async fn confirm_replacement(context: &Context, observed: &Observed) -> Result<(), Error> {
    let checked = VolumeClasses::of_spec(&observed.cluster.spec.storage)
        .check(&context.client, &observed.claims)
        .await;
    checked.map_err(|problem| Error::Pending(problem.message().to_owned()))?;
    let desired = Volumes::of(observed).desired;
    for claim in live_claims::all(context, &observed.namespace(), &observed.names()).await? {
        let name = claim.name_any();
        if claim.metadata.deletion_timestamp.is_some() && desired.iter().any(|volume| volume.claim == name) {
            return Err(Error::Pending(format!("the volume claim {name} is being replaced")));
        }
    }
    Ok(())
}

/// Sets the VolumeAttributesClass of a PVC, unless it has changed since it was observed.
pub async fn modify(context: &Context, namespace: &str, claim: &Claim, class: &str) -> Result<(), Error> {
    let name = claim.name_any();
    let patch = json!({ "metadata": { "resourceVersion": claim.resource_version() }, "spec": { "volumeAttributesClassName": class } });
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), namespace);
    let patched = api.patch_metadata(&name, &PatchParams::default(), &Patch::Merge(patch)).await;
    if was_written(patched, format!("set the VolumeAttributesClass of {name} to {class}"))? {
        tracing::info!(namespace, name, class, "changed the VolumeAttributesClass of a volume claim");
    }
    Ok(())
}
