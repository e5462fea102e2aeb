//! Indexes the keys of a scope's Tenants by cluster and tenant name, so that lookups need no scan.

use std::collections::{BTreeSet, HashMap};

use kube::ResourceExt;
use kvfleet_crds::{Tenant, names::LAST_APPLIED};

use super::typed::Presence;
use crate::runtime::key::{Key, key};

#[derive(Default)]
pub struct TenantIndex {
    /// For each cluster, the requested tenant names with the keys of their Tenants.
    by_cluster: HashMap<Key, BTreeSet<(String, Key)>>,
}

/// Returns the KvCluster that a Tenant references.
pub fn cluster_of(tenant: &Tenant) -> Key {
    let cluster_ref = &tenant.spec.cluster_ref;
    let namespace = cluster_ref.namespace.clone().or_else(|| tenant.namespace());
    (namespace.unwrap_or_default(), cluster_ref.name.clone())
}

/// Returns the tenant's name in URLs and in the log.
pub fn tenant_name(tenant: &Tenant) -> String {
    tenant.spec.tenant_name.clone().unwrap_or_else(|| tenant.name_any())
}

/// Drops metadata that is never read. The annotation of `kubectl apply` alone is as large as the spec, so it is kept only if it
/// shows a rule that lost its prefix.
pub fn trim(tenant: &mut Tenant) {
    let metadata = &mut tenant.metadata;
    metadata.managed_fields = None;
    metadata.owner_references = None;
    metadata.labels = None;
    let applied = metadata.annotations.take().and_then(|mut all| all.remove_entry(LAST_APPLIED));
    metadata.annotations = applied
        .filter(|(_, manifest)| manifest.contains(r#""prefix":null"#))
        .map(|entry| [entry].into());
}

impl TenantIndex {
    pub fn update(&mut self, tenant: &Tenant, presence: Presence) {
        let cluster = cluster_of(tenant);
        let entry = (tenant_name(tenant), key(tenant));
        let entries = self.by_cluster.entry(cluster.clone()).or_default();
        match presence {
            Presence::Present => entries.insert(entry),
            Presence::Deleted => entries.remove(&entry),
        };
        if entries.is_empty() {
            self.by_cluster.remove(&cluster);
        }
    }

    /// Returns a cluster's Tenants, optionally only those that request `name`.
    pub fn of_cluster(&self, cluster: &Key, name: Option<&str>) -> Vec<Key> {
        let first = (name.unwrap_or_default().to_owned(), Key::default());
        let entries = self
            .by_cluster
            .get(cluster)
            .map(|entries| entries.range(first..))
            .unwrap_or_default();
        entries
            .take_while(|(other, _)| name.is_none_or(|name| name == other))
            .map(|(_, key)| key.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(namespace: &str, name: &str, cluster: &str) -> Tenant {
        let spec = format!("{{clusterRef: {{name: {cluster}, namespace: storage}}}}");
        serde_yaml::from_str(&format!("{{metadata: {{name: {name}, namespace: {namespace}}}, spec: {spec}}}")).unwrap()
    }

    #[test]
    fn index_spans_namespaces_and_drops_deleted_tenants() {
        let all = [
            tenant("a", "x", "prod"),
            tenant("b", "x", "prod"),
            tenant("b", "y", "prod"),
            tenant("c", "x", "test"),
        ];
        let mut index = TenantIndex::default();
        for tenant in &all {
            index.update(tenant, Presence::Present);
        }
        for (name, count) in [(None, 3), (Some("x"), 2), (Some("y"), 1), (Some("w"), 0)] {
            assert_eq!(index.of_cluster(&cluster_of(&all[0]), name).len(), count, "{name:?}");
        }
        for tenant in &all {
            index.update(tenant, Presence::Deleted);
        }
        assert!(index.by_cluster.is_empty());
    }
}
