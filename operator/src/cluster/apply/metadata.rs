//! Adds metadata for other tools to existing objects: prune protection on PVCs, and [`LABEL_ADMITTED`] on the StatefulSet.
//!
//! The annotations are not in the claim template, because that is immutable.

use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_crds::names::LABEL_ADMITTED;
use serde_json::{Map, Value, json};

use crate::{
    cluster::{
        observe::{Observed, claims},
        validate::Validated,
    },
    error::{Error, was_written},
    runtime::{
        apply::{Object, adoption::controller},
        context::Context,
    },
};

/// With label tracking, Argo CD treats an object without an owner as part of the application that `app.kubernetes.io/instance` names.
const PRUNE_PROTECTION: [(&str, &str); 2] = [
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
];

/// Adds the missing annotations and the label. An annotation that a user has set keeps its value.
pub async fn ensure(context: &Context, validated: &Validated, observed: &Observed) -> Result<(), Error> {
    let inherited = &validated.spec.inherited_metadata.annotations;
    for claim in &observed.claims {
        let missing: Map<String, Value> = PRUNE_PROTECTION
            .into_iter()
            .filter(|(key, _)| !claim.annotations().contains_key(*key) && !inherited.contains_key(*key))
            .map(|(key, value)| (key.to_owned(), value.into()))
            .collect();
        if !missing.is_empty() && claims::cluster_of(claim) == Some(&validated.cluster_id) {
            add::<PersistentVolumeClaim>(context, &claim.metadata, "annotations", missing.into()).await?;
        }
    }
    let key = (validated.namespace.clone(), validated.names.stateful_set(observed.shard));
    if let Some(set) = context.caches.stateful_set(&key)
        && controller(&set.metadata).is_some_and(|owner| owner.uid == validated.owner.uid)
        && !set.labels().contains_key(LABEL_ADMITTED)
    {
        add::<StatefulSet>(context, &set.metadata, "labels", json!({ LABEL_ADMITTED: "true" })).await?;
    }
    Ok(())
}

async fn add<K: Object>(context: &Context, live: &ObjectMeta, field: &str, entries: Value) -> Result<(), Error> {
    if live.deletion_timestamp.is_some() {
        return Ok(());
    }
    let [namespace, name] = [&live.namespace, &live.name].map(|text| text.as_deref().unwrap_or_default());
    let patch = Patch::Merge(json!({ "metadata": { "resourceVersion": live.resource_version, field: entries } }));
    let api: Api<K> = Api::namespaced(context.client.clone(), namespace);
    let patched = api.patch_metadata(name, &PatchParams::default(), &patch).await;
    // If the object has changed, that triggers another reconcile.
    was_written(patched, format!("add {field} to {} {namespace}/{name}", K::kind(&()))).map(drop)
}
