//! Keeps the role label on the primary's pod only, for users and for the `<cluster>-primary` Service.
//!
//! The label is only a hint: Raft handles failover.

use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use kvfleet_crds::names::{LABEL_ROLE, MANAGER, ROLE_PRIMARY};
use serde_json::json;

use crate::{
    cluster::observe::{Observed, members::primary},
    error::Error,
    runtime::context::Context,
};

/// Moves the label to the primary's pod. Does nothing while no primary is known.
pub async fn update(context: &Context, observed: &Observed) -> Result<(), Error> {
    let Some((leader, _)) = primary(observed) else {
        return Ok(());
    };
    let namespace = observed.namespace();
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
    for member in &observed.members {
        let Some(info) = &member.pod_info else { continue };
        let is_primary = member.pod == leader.pod;
        if info.labelled_primary == is_primary {
            continue;
        }
        let role = is_primary.then_some(ROLE_PRIMARY);
        // A merge patch removes the label whichever field manager set it. Server-side apply would not.
        let patch = Patch::Merge(json!({ "metadata": { "uid": info.uid, "labels": { LABEL_ROLE: role } } }));
        match api.patch_metadata(&member.pod, &PatchParams::apply(MANAGER), &patch).await {
            Ok(_) => {}
            // The pod was deleted or replaced. Its watch event triggers the next reconcile.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) || status.message.contains("metadata.uid") => {}
            Err(error) => return Err(Error::kubernetes(format!("label Pod {namespace}/{}", member.pod))(error)),
        }
    }
    Ok(())
}
