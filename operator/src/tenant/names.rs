//! Names derived from a Tenant, computed once per reconcile.

use kube::ResourceExt;
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{
    KvCluster, Tenant,
    cluster::Naming,
    names::{ClusterNames, credentials_secret, tenant_endpoint},
};

use crate::runtime::{
    caches::tenants::cluster_of,
    key::{Key, key},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantNames {
    /// The namespace of the Tenant and its Secret.
    pub namespace: String,
    pub cluster: Key,
    /// `<namespace>/<name>` of the Tenant, which the members store as the owner.
    pub owner: String,
    /// The tenant's name in URLs and in the log.
    pub tenant: String,
    /// The tenant's plain HTTP URL inside the Kubernetes cluster.
    pub endpoint: String,
    pub secret: String,
}

impl TenantNames {
    /// Without a cluster, the naming is unknown, and the tenant keeps the name in its status.
    pub fn of(tenant: &Tenant, cluster: Option<&KvCluster>) -> Self {
        let name = cluster.map(|cluster| tenant_name(tenant, cluster));
        let name = name.or_else(|| tenant.status.as_ref()?.tenant_name.clone());
        let name = name.unwrap_or_else(|| Naming::Global.tenant_name(tenant));

        let cluster = cluster_of(tenant);
        let secret = tenant.spec.credentials.secret_name.clone();
        TenantNames {
            endpoint: tenant_endpoint(&ClusterNames::new(&cluster.1).endpoint(&cluster.0), &name),
            namespace: key(tenant).0,
            cluster,
            owner: owner(tenant),
            tenant: name,
            secret: secret.unwrap_or_else(|| credentials_secret(&tenant.name_any())),
        }
    }
}

/// Returns the tenant's name in URLs and in the log.
pub fn tenant_name(tenant: &Tenant, cluster: &KvCluster) -> String {
    cluster.spec.tenancy.naming().tenant_name(tenant)
}

/// Returns `<namespace>/<name>` of a Tenant.
pub fn owner(tenant: &Tenant) -> String {
    let (namespace, name) = key(tenant);
    format!("{namespace}/{name}")
}

/// Returns whether `stored` belongs to this Tenant, by its own uid or by that of a predecessor whose tokens it has inherited.
pub fn is_own(tenant: &Tenant, stored: &TenantReport) -> bool {
    let uid = Some(&stored.config.uid);
    let predecessor = tenant.status.as_ref().and_then(|status| status.predecessor_uid.as_ref());
    uid == tenant.metadata.uid.as_ref() || (uid == predecessor && stored.config.owner == owner(tenant))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures::{stored_tenant, tenant};

    #[test]
    fn a_predecessor_must_have_the_same_namespace_and_name() {
        for (name, predecessor, expected) in [("acme", Some("u1"), true), ("acme", None, false), ("rival", Some("u1"), false)] {
            let mut tenant = tenant(&format!("name: {name}, uid: u2"), "tenantName: acme");
            tenant.status.get_or_insert_default().predecessor_uid = predecessor.map(str::to_owned);
            assert_eq!(is_own(&tenant, &stored_tenant()), expected, "{name} {predecessor:?}");
        }
    }

    #[test]
    fn names_are_derived_from_the_tenant() {
        let names = |spec: &str| TenantNames::of(&tenant("name: acme", spec), None);
        let expected = |tenant: &str, secret: &str| TenantNames {
            namespace: "apps".to_owned(),
            cluster: ("apps".to_owned(), "prod".to_owned()),
            owner: "apps/acme".to_owned(),
            tenant: tenant.to_owned(),
            endpoint: format!("http://prod.apps.svc:8080/api/v1/tenants/{tenant}"),
            secret: secret.to_owned(),
        };
        assert_eq!(names(""), expected("acme", "acme-kv-credentials"));
        assert_eq!(names("tenantName: shop, credentials: {secretName: keys}"), expected("shop", "keys"));
    }
}
