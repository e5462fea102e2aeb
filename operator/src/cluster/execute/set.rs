//! The one writer of the StatefulSet.
//!
//! In: the set as it is to be, and as it was seen. Out: the API server holds it, without what was added by hand. Absent: the decision.

use k8s_openapi::{api::apps::v1::StatefulSet, apimachinery::pkg::api::resource::Quantity};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_crds::names::MANAGER;
use serde_json::json;

use crate::{
    cluster::observe::seen_set::SeenSet,
    error::Error,
    runtime::{
        apply::{apply, difference},
        context::Context,
    },
};

/// The claim template of a set cannot be changed: another size has to wait until the set is made again.
pub fn keep_claim_size(wanted: &mut StatefulSet, seen: Option<&SeenSet>) {
    let claim = wanted
        .spec
        .as_mut()
        .and_then(|spec| spec.volume_claim_templates.as_mut()?.first_mut());
    let size = claim.and_then(|claim| claim.spec.as_mut()?.resources.as_mut()?.requests.as_mut()?.get_mut("storage"));
    if let (Some(size), Some(kept)) = (size, seen.and_then(|seen| seen.claim_size.clone())) {
        *size = Quantity(kept);
    }
}

/// Whether it has to be written.
///
/// # Errors
/// [`Error::NotOwned`]; [`Error::Kubernetes`].
pub async fn differs(context: &Context, wanted: &StatefulSet, seen: Option<&SeenSet>) -> Result<bool, Error> {
    Ok(difference(context, wanted).await?.is_some() || seen.is_none_or(|seen| seen.edited))
}

/// Writes a set that [`differs`] has found to be ours.
///
/// # Errors
/// [`Error::NotOwned`]; [`Error::Kubernetes`].
pub async fn write(context: &Context, wanted: &StatefulSet, seen: &mut Option<SeenSet>) -> Result<(), Error> {
    if let Some(seen) = seen.as_mut().filter(|seen| seen.edited) {
        let (namespace, name) = (wanted.namespace().unwrap_or_default(), wanted.name_any());
        let mut spec = json!(wanted.spec);
        if let Some(spec) = spec.as_object_mut() {
            spec.insert("$patch".to_owned(), json!("replace"));
        }
        let patch = Patch::Strategic(json!({"metadata": {"uid": seen.uid}, "spec": spec}));
        let api: Api<StatefulSet> = Api::namespaced(context.client.clone(), &namespace);
        let stored = api.patch(&name, &PatchParams::apply(MANAGER), &patch).await;
        let stored = stored.map_err(Error::kubernetes(format!("put back StatefulSet {namespace}/{name}")))?;
        *seen = SeenSet {
            edited: false,
            ..SeenSet::of(&stored)
        };
    }
    Box::pin(apply(context, wanted.clone())).await
}
