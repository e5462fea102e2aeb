//! The RoleBindings that give the operator access to the Secrets of a namespace: one for its Tenants and one for its KvClusters.

use k8s_openapi::{
    api::rbac::v1::{RoleBinding, RoleRef, Subject},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_crds::names::{LABEL_ADMITTED, LABEL_MANAGED_BY, MANAGER, NAMESPACE_ROLE};
use serde_json::json;

use super::{apply::apply, context::Context};
use crate::{config::Config, error::Error};

/// Applies the binding and then adds [`LABEL_ADMITTED`], which the chart's policies forbid the operator to set at creation.
pub async fn apply_binding(context: &Context, binding: RoleBinding) -> Result<(), Error> {
    let namespace = binding.namespace().unwrap_or_default();
    let name = binding.name_any();
    apply(context, binding).await?;
    let api: Api<RoleBinding> = Api::namespaced(context.client.clone(), &namespace);
    let failed = || Error::kubernetes(format!("label RoleBinding {namespace}/{name}"));
    let live = api.get_metadata(&name).await.map_err(failed())?;
    if !live.labels().contains_key(LABEL_ADMITTED) {
        let label = Patch::Merge(json!({ "metadata": { "labels": { LABEL_ADMITTED: "true" } } }));
        api.patch_metadata(&name, &PatchParams::default(), &label).await.map_err(failed())?;
    }
    Ok(())
}

/// Builds a binding whose only subject is the operator's account. The chart's admission policies reject any other subject.
pub fn role_binding(name: &str, namespace: &str, owners: Option<Vec<OwnerReference>>, config: &Config) -> RoleBinding {
    RoleBinding {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(namespace.to_owned()),
            owner_references: owners,
            labels: Some([(LABEL_MANAGED_BY.to_owned(), MANAGER.to_owned())].into()),
            ..ObjectMeta::default()
        },
        role_ref: RoleRef {
            api_group: "rbac.authorization.k8s.io".to_owned(),
            kind: "ClusterRole".to_owned(),
            name: NAMESPACE_ROLE.to_owned(),
        },
        subjects: Some(vec![Subject {
            kind: "ServiceAccount".to_owned(),
            name: config.service_account.clone(),
            namespace: Some(config.namespace.clone()),
            ..Subject::default()
        }]),
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::names::NAMESPACE_BINDING_TENANTS;

    use super::*;
    use crate::cluster::fixtures::config;

    #[test]
    fn binding_matches_chart_policy() {
        insta::assert_yaml_snapshot!(role_binding(NAMESPACE_BINDING_TENANTS, "apps", None, &config()));
    }
}
