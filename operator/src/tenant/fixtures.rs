//! Fixtures for the Tenant controller's unit tests.

use kvfleet_api::{
    access::TenantAccess,
    tenant::{TenantConfig, TenantLimits, TenantReport, TenantState},
    usage::Used,
};
use kvfleet_crds::{KvCluster, Tenant};

use super::validate::grants::resolve;

/// Returns the KvCluster `prod`, with extra spec fields.
pub(super) fn cluster(spec: &str) -> KvCluster {
    serde_yaml::from_str(&format!("{{metadata: {{name: prod}}, spec: {{storage: {{size: 1Gi}}, {spec}}}}}")).unwrap()
}

/// Returns [`stored_tenant`] with the valid ones of these grants, which are written as in a Tenant's spec.
pub(super) fn stored_with_grants(grants: &str) -> TenantReport {
    let mut stored = stored_tenant();
    stored.access = resolve(&tenant("name: acme", &format!("grants: [{grants}]")), &TenantAccess::default()).access;
    stored.grant_revisions = stored.access.grants.iter().map(|grant| (grant.name.clone(), 815)).collect();
    stored
}

/// Returns a Tenant of the KvCluster `prod`, with extra metadata and spec fields.
pub(super) fn tenant(metadata: &str, spec: &str) -> Tenant {
    let text = format!(
        "{{apiVersion: kvfleet.dev/v1alpha1, kind: Tenant, metadata: {{namespace: apps, {metadata}}}, \
         spec: {{clusterRef: {{name: prod}}, {spec}}}}}"
    );
    serde_yaml::from_str(&text).unwrap()
}

/// Returns the tenant that the members store for the Tenant `apps/acme`.
pub(super) fn stored_tenant() -> TenantReport {
    TenantReport {
        name: "acme".to_owned(),
        id: 1,
        state: TenantState::Active,
        revision: 815,
        config: TenantConfig {
            uid: "u1".to_owned(),
            owner: "apps/acme".to_owned(),
            generation: 3,
            cluster_generation: 5,
            credential_generation: 1,
            previous_credential_issued_at: None,
            limits: TenantLimits::default(),
        },
        credential_issued_at: 0,
        usage: Used::default(),
        access: TenantAccess::default(),
        grant_revisions: Default::default(),
        own_token_since: Default::default(),
        weight: Default::default(),
        options: Default::default(),
        origin: None,
        departure: None,
    }
}
