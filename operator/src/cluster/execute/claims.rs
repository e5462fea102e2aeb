//! What the operator writes on volume claims: that their group was formed, and whose they are.
//!
//! In: the claims as seen. Out: an annotation and an owner on those of this cluster. Absent: any other claim, whatever its labels say.

use k8s_openapi::{api::core::v1::PersistentVolumeClaim, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_crds::{
    cluster::WhenDeleted,
    names::{ANNOTATION_FORMED, ClusterNames, MANAGER},
};
use serde_json::json;

use crate::{
    cluster::{
        observe::{Claim, Observed, claims},
        validate::Validated,
    },
    error::Error,
    runtime::{adoption::confirm_owner, context::Context},
};

/// Says on each claim of this cluster that the shard has been formed, and who owns it: no object, unless the data is to go with the
/// KvCluster. The fence of a rebuild comes first: it is written under the version that was seen.
///
/// # Errors
/// [`Error::Kubernetes`]
pub async fn mark_formed(context: &Context, validated: &Validated, claims: &[Claim]) -> Result<(), Error> {
    Box::pin(super::fence::propagate(context, validated, claims)).await?;
    let should_own = validated.when_deleted == WhenDeleted::Delete;
    let owner = Some(&validated.owner).filter(|_| should_own);
    for claim in claims.iter().filter(|claim| belongs_to_cluster(&validated.names, &validated.cluster_id, claim)) {
        let is_live = claim.metadata.deletion_timestamp.is_none();
        if is_live && (!claims::is_formed(claim) || is_owned(&validated.owner.uid, claim) != should_own) {
            mark(context, &validated.namespace, claim, true, owner).await?;
        }
    }
    Ok(())
}

/// Lets go of claims that are to stay. Before everything else of a pass, in a pause and whatever is wrong with the spec: a person who is
/// told to delete the KvCluster and to keep the data sets `whenDeleted: Retain` first, and what stands in the way then must not keep the
/// data bound to the object.
///
/// # Errors
/// [`Error::Kubernetes`]
pub async fn release_retained(context: &Context, observed: &Observed) -> Result<(), Error> {
    let cluster = observed.cluster.as_ref();
    let (Some(namespace), Some(uid)) = (cluster.namespace(), cluster.uid()) else {
        return Ok(());
    };
    if cluster.spec.storage.retention.when_deleted == WhenDeleted::Delete {
        return Ok(());
    }
    // Status comes first: what the claims say together may be what is wrong.
    let from_claims = || claims::cluster_id(observed).ok();
    let Some(id) = observed.status.cluster_id.clone().or_else(from_claims) else {
        return Ok(());
    };
    let names = observed.names();
    for claim in &observed.claims {
        if belongs_to_cluster(&names, &id, claim) && is_owned(&uid, claim) {
            mark(context, &namespace, claim, claims::is_formed(claim), None).await?;
        }
    }
    Ok(())
}

fn belongs_to_cluster(names: &ClusterNames, cluster_id: &str, claim: &Claim) -> bool {
    claims::cluster_of(claim) == Some(cluster_id) && claims::ordinal(names, &claim.name_any()).is_some()
}

fn is_owned(uid: &str, claim: &Claim) -> bool {
    claim.owner_references().iter().any(|owner| owner.uid == uid)
}

async fn mark(context: &Context, namespace: &str, claim: &Claim, formed: bool, owner: Option<&OwnerReference>) -> Result<(), Error> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), namespace);
    let name = claim.name_any();
    if let Some(owner) = owner {
        confirm_owner(context, namespace, owner).await?;
    }
    // No controller reference: the StatefulSet's own controller would take a claim with another controller for a stranger's.
    let owners = owner.map(|owner| {
        let mut owner = owner.clone();
        owner.controller = None;
        owner.block_owner_deletion = None;
        vec![owner]
    });
    let annotations = formed.then(|| json!({ ANNOTATION_FORMED: "true" }));
    let patch = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": name,
            // A claim that was made in the meantime is another claim.
            "uid": claim.metadata.uid,
            "annotations": annotations.unwrap_or_else(|| json!({})),
            "ownerReferences": owners.unwrap_or_default(),
        },
    });
    api.patch_metadata(&name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(patch))
        .await
        .map(drop)
        .map_err(Error::kubernetes(format!("annotate PersistentVolumeClaim {namespace}/{name}")))
}
