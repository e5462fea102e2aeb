//! Field ownership on an object that another tool applies. A patch makes the plugin the owner of the fields that it changes, and a
//! server-side apply of another value then fails with a conflict.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use kube::ResourceExt;
use serde_json::Value;

use super::cluster::{ClusterApi, FIELD_MANAGER};
use crate::error::Result;

/// Managers that apply manifests without server-side apply. Their entries look like those of a single edit.
const CLIENT_SIDE_APPLIERS: [&str; 4] = ["argocd-controller", "helm", "helm-controller", "kubectl-client-side-apply"];

/// Returns the names of the tools that apply the spec from a manifest.
pub fn appliers(object: &impl ResourceExt) -> BTreeSet<&str> {
    let has_spec = |entry: &&ManagedFieldsEntry| entry.fields_v1.as_ref().is_some_and(|fields| fields.0.get("f:spec").is_some());
    let entries = object.managed_fields().iter().filter(has_spec);
    let names = entries.filter_map(|entry| {
        let name = entry.manager.as_deref()?;
        (entry.operation.as_deref() == Some("Apply") || CLIENT_SIDE_APPLIERS.contains(&name)).then_some(name)
    });
    names.map(|name| name.trim_end_matches("-client-side-apply")).collect()
}

/// Gives up the plugin's ownership of the fields of `spec.maintenance`. Their values and the generation stay.
pub async fn release_maintenance(api: &ClusterApi<'_>) -> Result<()> {
    api.edit(async |cluster, _| {
        let mut entries = cluster.managed_fields().to_vec();
        let own = entries.iter_mut().filter(|entry| entry.manager.as_deref() == Some(FIELD_MANAGER));
        for fields in own.filter_map(|entry| entry.fields_v1.as_mut()?.0.as_object_mut()) {
            // An empty object would claim the spec itself. The API server removes an entry without fields.
            if let Some(Value::Object(spec)) = fields.get_mut("f:spec")
                && spec.remove("f:maintenance").is_some()
                && spec.is_empty()
            {
                fields.remove("f:spec");
            }
        }
        if entries == cluster.managed_fields() {
            return Ok(Some(()));
        }
        Ok(api.set_managed_fields(cluster, &entries).await?.map(drop))
    })
    .await
}
