//! What matters of the StatefulSet beyond its metadata, which is all that the cache keeps.
//!
//! In: the set, read once for each generation of it. Out: [`SeenSet`]. Absent: what it should be.

use k8s_openapi::{api::apps::v1::StatefulSet, apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry};
use kube::Api;
use kvfleet_crds::names::MANAGER;

use crate::{
    error::Error,
    runtime::{context::Context, key::Key},
};

#[derive(Clone, Debug, Default)]
pub struct SeenSet {
    pub uid: Option<String>,
    pub generation: Option<i64>,
    pub deleting: bool,
    pub replicas: u32,
    /// What its claim template asks for, which cannot be changed.
    pub claim_size: Option<String>,
    /// Whether its spec has fields that the operator did not apply. Applying again would leave them there.
    pub edited: bool,
}

impl SeenSet {
    pub fn of(set: &StatefulSet) -> Self {
        let spec = set.spec.as_ref();
        let claim = spec.and_then(|spec| spec.volume_claim_templates.as_ref()?.first()?.spec.as_ref());
        let is_edit = |entry: &ManagedFieldsEntry| {
            let is_applied = entry.manager.as_deref() == Some(MANAGER) && entry.operation.as_deref() == Some("Apply");
            let fields = entry.fields_v1.as_ref().and_then(|fields| fields.0.get("f:spec")?.as_object());
            !is_applied && fields.is_some_and(|fields| fields.keys().any(|field| field != "f:replicas"))
        };
        SeenSet {
            uid: set.metadata.uid.clone(),
            generation: set.metadata.generation,
            deleting: set.metadata.deletion_timestamp.is_some(),
            replicas: spec.and_then(|spec| u32::try_from(spec.replicas?).ok()).unwrap_or_default(),
            claim_size: claim.and_then(|claim| Some(claim.resources.as_ref()?.requests.as_ref()?.get("storage")?.0.clone())),
            edited: set.metadata.managed_fields.iter().flatten().any(is_edit),
        }
    }
}

/// Brings `known` up to date. A set that is not in the cache is asked for too: its labels may have been removed.
///
/// # Errors
/// [`Error::Kubernetes`]
pub async fn refresh(context: &Context, key: &Key, known: &mut Option<SeenSet>) -> Result<(), Error> {
    if let (Some(cached), Some(known)) = (context.caches.stateful_set(key), known.as_mut())
        && cached.metadata.uid == known.uid
        && cached
            .metadata
            .generation
            .is_some_and(|generation| Some(generation) <= known.generation)
    {
        known.deleting |= cached.metadata.deletion_timestamp.is_some();
        return Ok(());
    }
    let (namespace, name) = key;
    let live = Api::<StatefulSet>::namespaced(context.client.clone(), namespace)
        .get_opt(name)
        .await;
    *known = live
        .map_err(Error::kubernetes(format!("read StatefulSet {namespace}/{name}")))?
        .as_ref()
        .map(SeenSet::of);
    Ok(())
}
