//! The label of the primary's pod, which `<cluster>-primary` and people follow. It is a hint.
//!
//! In: the reports. Out: the label on one pod and on no other. While no primary is known, nothing moves. Absent: failover, which is Raft's.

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

/// Moves the label.
///
/// # Errors
/// [`Error::Kubernetes`]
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
        // Merged, not applied: whichever manager set the label, it must come off.
        let patch = Patch::Merge(json!({ "metadata": { "uid": info.uid, "labels": { LABEL_ROLE: role } } }));
        match api.patch_metadata(&member.pod, &PatchParams::apply(MANAGER), &patch).await {
            Ok(_) => {}
            // The pod has gone, or another has its name: its event causes the next look.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) || status.message.contains("metadata.uid") => {}
            Err(error) => return Err(Error::kubernetes(format!("label Pod {namespace}/{}", member.pod))(error)),
        }
    }
    Ok(())
}
