//! Adoption of objects that have no controller: after `kubectl delete --cascade=orphan`, or after a restore that dropped owner references.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{
    Api, Resource,
    api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams},
    core::NamespaceResourceScope,
};
use kvfleet_crds::{
    GROUP, VERSION,
    names::{LABEL_APPLICATION, LABEL_CLUSTER_ID, LABEL_INSTANCE, LABEL_MANAGED_BY, Labels, MANAGER},
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{error::Error, runtime::context::Context};

/// Returns the object's controller. The API server allows at most one.
pub fn controller(object: &ObjectMeta) -> Option<&OwnerReference> {
    object
        .owner_references
        .iter()
        .flatten()
        .find(|owner| owner.controller == Some(true))
}

/// Whether `live` has no controller and matches `desired` in the labels that identify a KvCluster. Always false if `desired` has no
/// instance label, as for a Tenant's Secret.
pub fn is_orphan_of(live: &ObjectMeta, desired: &Labels) -> bool {
    let label_matches = |key: &str| desired.get(key) == live.labels.as_ref().and_then(|labels| labels.get(key));
    controller(live).is_none()
        && desired.contains_key(LABEL_INSTANCE)
        && [LABEL_APPLICATION, LABEL_INSTANCE, LABEL_MANAGED_BY, LABEL_CLUSTER_ID]
            .into_iter()
            .all(label_matches)
}

/// Makes `owner` the controller of `live`, which was read from the API server. The caller must check that adoption is allowed.
///
/// # Errors
/// Fails if [`confirm_owner`] does, or with a conflict if the object changed after it was read.
pub async fn adopt<K>(context: &Context, live: &ObjectMeta, owner: &OwnerReference) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + std::fmt::Debug,
{
    let [namespace, name] = [&live.namespace, &live.name].map(|text| text.as_deref().unwrap_or_default());
    confirm_owner(context, namespace, owner).await?;
    let kind = K::kind(&());
    let patch = Patch::Merge(patch(live, owner, &K::api_version(&())));
    Api::<K>::namespaced(context.client.clone(), namespace)
        .patch_metadata(name, &PatchParams::apply(MANAGER), &patch)
        .await
        .map_err(Error::kubernetes(format!("adopt {kind} {namespace}/{name}")))?;
    tracing::info!(%kind, namespace, name, "adopted");
    Ok(())
}

/// Checks, bypassing the cache, that the owner exists and is not being deleted. Otherwise the garbage collector would delete
/// an object that it has just orphaned.
///
/// # Errors
/// [`Error::Pending`] if the owner is deleted or being deleted.
pub async fn confirm_owner(context: &Context, namespace: &str, owner: &OwnerReference) -> Result<(), Error> {
    let client = context.client.clone();
    let OwnerReference { kind, name, uid, .. } = owner;
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, VERSION, kind));
    let read = Api::<DynamicObject>::namespaced_with(client, namespace, &resource)
        .get_metadata_opt(name)
        .await;
    let live = read.map(|live| live.map(|live| live.metadata));
    match live.map_err(Error::kubernetes(format!("read {kind} {namespace}/{name}")))? {
        Some(live) if live.uid.as_ref() == Some(uid) && live.deletion_timestamp.is_none() => Ok(()),
        _ => Err(Error::Pending(format!("the {kind} {name} is being deleted"))),
    }
}

fn patch(live: &ObjectMeta, owner: &OwnerReference, api_version: &str) -> Value {
    let others = live.owner_references.iter().flatten().filter(|other| other.uid != owner.uid);
    let owners: Vec<_> = std::iter::once(owner).chain(others).collect();
    let mut managers = live.managed_fields.iter().flatten();
    if managers.any(|entry| entry.manager.as_deref() == Some(MANAGER) && entry.operation.as_deref() == Some("Apply")) {
        return json!({ "metadata": { "resourceVersion": live.resource_version, "ownerReferences": owners } });
    }
    // The tool that restored the object manages all its fields, so no later apply could remove one. The list is not emptied, because the
    // next apply would then assign the fields to a placeholder manager.
    let managed = json!([{
        "manager": MANAGER, "operation": "Apply", "apiVersion": api_version, "fieldsType": "FieldsV1",
        "fieldsV1": { "f:metadata": { "f:labels": { format!("f:{LABEL_MANAGED_BY}"): {} } } },
    }]);
    json!({ "metadata": { "resourceVersion": live.resource_version, "ownerReferences": owners, "managedFields": managed } })
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::names::{ClusterNames, with_label};

    use super::*;
    use crate::runtime::tests::context;

    #[test]
    fn orphan_has_cluster_labels_and_no_controller() {
        let labels = |cluster: &str, id: &str| with_label(ClusterNames::new(cluster).labels(), LABEL_CLUSTER_ID, id);
        let object = |labels: &Labels, owners: Value| -> ObjectMeta {
            serde_json::from_value(json!({ "labels": labels, "ownerReferences": owners })).unwrap()
        };
        let own = labels("prod", "1");
        assert!(is_orphan_of(&object(&own, json!([])), &own));
        assert!(!is_orphan_of(&object(&own, json!([{ "controller": true }])), &own));
        for other in [
            labels("test", "1"),
            labels("prod", "2"),
            with_label(own.clone(), LABEL_MANAGED_BY, "Helm"),
        ] {
            assert!(!is_orphan_of(&object(&other, json!([])), &own), "{other:?}");
        }
        let tenant_labels = with_label(Labels::new(), LABEL_MANAGED_BY, MANAGER);
        assert!(!is_orphan_of(&object(&tenant_labels, json!([])), &tenant_labels));
    }

    #[tokio::test]
    async fn deleted_owner_adopts_nothing() {
        let owner = OwnerReference {
            name: "prod".to_owned(),
            uid: "u1".to_owned(),
            ..OwnerReference::default()
        };
        for (metadata, is_confirmed) in [
            (json!({ "uid": "u1" }), true),
            (json!({ "uid": "u2" }), false),
            (json!({ "uid": "u1", "deletionTimestamp": "2026-01-01T00:00:00Z" }), false),
        ] {
            let context = context(move |_| (200, json!({ "metadata": metadata })));
            assert_eq!(confirm_owner(&context, "apps", &owner).await.is_ok(), is_confirmed);
        }
    }
}
