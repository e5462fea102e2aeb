//! Marks this cluster's PVCs as formed, and sets their owner. Other PVCs are never changed, whatever their labels.

use k8s_openapi::{api::core::v1::PersistentVolumeClaim, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_crds::{
    cluster::WhenDeleted,
    names::{ANNOTATION_FORMED, ANNOTATION_INITIAL_RESTORE, ClusterNames, MANAGER},
};
use serde_json::{Value, json};

use crate::{
    cluster::{
        observe::{Claim, Observed, claims},
        validate::Validated,
    },
    error::Error,
    runtime::{apply::adoption::confirm_owner, context::Context},
};

/// The annotations that [`mark`] manages.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Marks {
    formed: bool,
    awaits_restore: bool,
}

impl Marks {
    fn of(claim: &Claim) -> Self {
        Marks {
            formed: claims::is_formed(claim),
            awaits_restore: claim.annotations().contains_key(ANNOTATION_INITIAL_RESTORE),
        }
    }
}

/// Marks each PVC of this cluster as formed. The KvCluster owns it only with `whenDeleted: Delete`. The rebuild fence is propagated first,
/// because that write is conditional on the observed resource version.
pub async fn mark_formed(context: &Context, validated: &Validated, claims: &[Claim]) -> Result<(), Error> {
    Box::pin(super::fence::propagate(context, validated, claims)).await?;
    let should_own = validated.when_deleted == WhenDeleted::Delete;
    let owner = should_own.then_some(&validated.owner);
    let marks = Marks {
        formed: true,
        awaits_restore: validated.awaits_restore,
    };
    for claim in claims
        .iter()
        .filter(|claim| belongs_to_cluster(&validated.names, &validated.cluster_id, claim))
    {
        let is_live = claim.metadata.deletion_timestamp.is_none();
        if is_live && (Marks::of(claim) != marks || is_owned(&validated.owner.uid, claim) != should_own) {
            mark(context, &validated.namespace, claim, marks, owner).await?;
        }
    }
    Ok(())
}

/// Removes the KvCluster as the owner of PVCs that are to be retained.
///
/// Runs first in a reconcile, even if the cluster is paused or the spec is invalid. A user who wants to delete the KvCluster and keep the
/// data sets `whenDeleted: Retain`, and no other error may leave the data owned by the KvCluster.
pub async fn release_retained(context: &Context, observed: &Observed) -> Result<(), Error> {
    let cluster = observed.cluster.as_ref();
    let Some(namespace) = cluster.namespace() else { return Ok(()) };
    let Some(uid) = cluster.uid() else { return Ok(()) };
    if cluster.spec.storage.retention.when_deleted == WhenDeleted::Delete {
        return Ok(());
    }
    // Prefer the id in status, because the PVCs may disagree with each other.
    let from_claims = || claims::cluster_id(observed).ok();
    let Some(id) = observed.status.cluster_id.clone().or_else(from_claims) else {
        return Ok(());
    };
    let names = observed.names();
    for claim in &observed.claims {
        if belongs_to_cluster(&names, &id, claim) && is_owned(&uid, claim) {
            mark(context, &namespace, claim, Marks::of(claim), None).await?;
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

async fn mark(context: &Context, namespace: &str, claim: &Claim, marks: Marks, owner: Option<&OwnerReference>) -> Result<(), Error> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), namespace);
    let name = claim.name_any();
    if let Some(owner) = owner {
        confirm_owner(context, namespace, owner).await?;
    }
    // Not a controller reference: the StatefulSet controller would treat a PVC with another controller as foreign.
    let owners = owner.map(|owner| {
        let mut owner = owner.clone();
        owner.controller = None;
        owner.block_owner_deletion = None;
        vec![owner]
    });
    let annotations = [
        (ANNOTATION_FORMED, marks.formed),
        (ANNOTATION_INITIAL_RESTORE, marks.awaits_restore),
    ];
    let annotations: Value = annotations
        .into_iter()
        .filter(|(_, is_set)| *is_set)
        .map(|(key, _)| (key, "true"))
        .collect();
    // An apply does not remove an annotation of another field manager, such as a tool that restored the PVC.
    if Marks::of(claim).awaits_restore && !marks.awaits_restore {
        let removal = json!({ "metadata": { "uid": claim.metadata.uid, "annotations": { ANNOTATION_INITIAL_RESTORE: null } } });
        let removed = api.patch_metadata(&name, &PatchParams::default(), &Patch::Merge(removal)).await;
        removed.map_err(Error::kubernetes(format!("annotate PersistentVolumeClaim {namespace}/{name}")))?;
    }
    let patch = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": name,
            // Fails if the PVC has been recreated in the meantime.
            "uid": claim.metadata.uid,
            "annotations": annotations,
            "ownerReferences": owners.unwrap_or_default(),
        },
    });
    api.patch_metadata(&name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(patch))
        .await
        .map(drop)
        .map_err(Error::kubernetes(format!("annotate PersistentVolumeClaim {namespace}/{name}")))
}
