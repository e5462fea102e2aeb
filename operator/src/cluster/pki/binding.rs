//! Applies the RoleBinding that gives the operator access to the Secrets of a KvCluster's namespace.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::Resource;
use kvfleet_crds::names::NAMESPACE_BINDING_CLUSTERS;

use crate::{
    cluster::validate::Validated,
    error::Error,
    runtime::{
        context::Context,
        role_binding::{apply_binding, role_binding},
    },
};

/// Grants the operator access to Secrets in this namespace. The RoleBinding is deleted with the last KvCluster.
pub async fn apply_role_binding(context: &Context, validated: &Validated) -> Result<(), Error> {
    let owners = binding_owners(context, validated);
    let binding = role_binding(NAMESPACE_BINDING_CLUSTERS, &validated.namespace, Some(owners), &context.config);
    apply_binding(context, binding).await
}

/// Always includes this KvCluster: the cache may have regressed to before its creation, and a binding without an owner would never be
/// deleted. Another KvCluster that is missing from the cache adds itself when it is denied access.
fn binding_owners(context: &Context, validated: &Validated) -> Vec<OwnerReference> {
    let clusters = context.caches.clusters(&validated.namespace);
    let own = OwnerReference {
        controller: None,
        block_owner_deletion: None,
        ..validated.owner.clone()
    };
    let mut owners: Vec<_> = clusters.iter().filter_map(|cluster| cluster.owner_ref(&())).chain([own]).collect();
    owners.sort_by(|one, other| one.uid.cmp(&other.uid));
    owners.dedup_by(|one, other| one.uid == other.uid);
    owners
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{
        fixtures::{config, observed},
        validate::validate,
    };

    #[tokio::test]
    async fn binding_is_owned_by_cluster_missing_from_cache() {
        let context = crate::runtime::tests::context(|_| (404, serde_json::Value::Null));
        let validated = validate(&observed("{storage: {size: 1Gi}}"), &config()).unwrap();
        let owners = binding_owners(&context, &validated);
        let actual: Vec<_> = owners.iter().map(|owner| (&owner.uid, owner.controller)).collect();
        assert_eq!(actual, [(&validated.owner.uid, None)]);
    }
}
