//! Indexes the keys of a scope's Tenants by cluster and tenant name, so that lookups parse no object. It also adds up their storage quotas.

use std::collections::{BTreeMap, HashMap};

use kube::ResourceExt;
use kvfleet_crds::{Tenant, cluster::Naming, names::LAST_APPLIED};

use super::typed::Presence;
use crate::runtime::key::{Key, key};

#[derive(Default)]
pub struct TenantIndex {
    /// For each cluster, the requested tenant names with the keys of their Tenants.
    by_cluster: HashMap<Key, BTreeMap<(String, Key), Entry>>,
}

struct Entry {
    /// The name under [`Naming::Namespaced`]. The index cannot choose one name, because the cluster may not exist yet.
    namespaced_name: Box<str>,
    quota: ShardQuota,
}

/// The storage quota that a Tenant has on its shard. It is 0 until the members store the tenant.
#[derive(Clone, Copy, Default)]
struct ShardQuota {
    shard: u32,
    bytes: u64,
}

impl ShardQuota {
    fn of(tenant: &Tenant) -> Option<Self> {
        let status = tenant.status.as_ref()?;
        Some(ShardQuota {
            shard: status.shard?,
            bytes: status.quota.as_ref()?.storage.bytes().ok()?,
        })
    }
}

/// Returns the KvCluster that a Tenant references.
pub fn cluster_of(tenant: &Tenant) -> Key {
    let cluster_ref = &tenant.spec.cluster_ref;
    let namespace = cluster_ref.namespace.clone().or_else(|| tenant.namespace());
    (namespace.unwrap_or_default(), cluster_ref.name.clone())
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
        let index_key = (Naming::Global.tenant_name(tenant), key(tenant));
        let entry = Entry {
            namespaced_name: Naming::Namespaced.tenant_name(tenant).into(),
            quota: ShardQuota::of(tenant).unwrap_or_default(),
        };
        let entries = self.by_cluster.entry(cluster.clone()).or_default();
        match presence {
            Presence::Present => entries.insert(index_key, entry),
            Presence::Deleted => entries.remove(&index_key),
        };
        if entries.is_empty() {
            self.by_cluster.remove(&cluster);
        }
    }

    /// Returns a cluster's Tenants, optionally only those that request `name`.
    pub fn of_cluster(&self, cluster: &Key, naming: Naming, name: Option<&str>) -> Vec<Key> {
        if let (Naming::Namespaced, Some(name)) = (naming, name) {
            let entries = self.by_cluster.get(cluster).into_iter().flatten();
            let named = entries.filter(|(_, entry)| *entry.namespaced_name == *name);
            return named.map(|((_, key), _)| key.clone()).collect();
        }

        let first = (name.unwrap_or_default().to_owned(), Key::default());
        let entries = self
            .by_cluster
            .get(cluster)
            .map(|entries| entries.range(first..))
            .unwrap_or_default();
        entries
            .take_while(|((other, _), _)| name.is_none_or(|name| name == other))
            .map(|((_, key), _)| key.clone())
            .collect()
    }

    /// Returns the sum of the storage quotas on a shard.
    pub fn quota_bytes(&self, cluster: &Key, shard: u32) -> u64 {
        let quotas = self.by_cluster.get(cluster).into_iter().flat_map(BTreeMap::values);
        quotas
            .map(|entry| entry.quota)
            .filter(|quota| quota.shard == shard)
            .map(|quota| quota.bytes)
            .fold(0, u64::saturating_add)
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
    fn quotas_add_up_by_cluster_and_shard() {
        let mut index = TenantIndex::default();
        for (name, cluster, status) in [
            ("x", "prod", "{shard: 0, quota: {storage: 900, keys: 1}}"),
            ("x", "prod", "{shard: 0, quota: {storage: 1, keys: 1}}"),
            ("y", "prod", "{shard: 0, quota: {storage: 2, keys: 1}}"),
            ("z", "prod", "{shard: 1, quota: {storage: 4, keys: 1}}"),
            ("rejected", "prod", "{shard: 0}"),
            ("other", "test", "{shard: 0, quota: {storage: 8, keys: 1}}"),
        ] {
            let mut tenant = tenant("a", name, cluster);
            tenant.status = serde_yaml::from_str(status).unwrap();
            index.update(&tenant, Presence::Present);
        }

        let prod = cluster_of(&tenant("a", "x", "prod"));
        assert_eq!([0, 1, 2].map(|shard| index.quota_bytes(&prod, shard)), [3, 4, 0]);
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
            assert_eq!(
                index.of_cluster(&cluster_of(&all[0]), Naming::Global, name).len(),
                count,
                "{name:?}"
            );
        }
        for (name, count) in [(None, 3), (Some("b--x"), 1), (Some("x"), 0)] {
            assert_eq!(
                index.of_cluster(&cluster_of(&all[0]), Naming::Namespaced, name).len(),
                count,
                "{name:?}"
            );
        }
        for tenant in &all {
            index.update(tenant, Presence::Deleted);
        }
        assert!(index.by_cluster.is_empty());
    }
}
