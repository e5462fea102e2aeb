//! Indexes the keys of a scope's Tenants by cluster, tenant name and namespace, so that lookups need no scan.

use std::collections::{BTreeSet, HashMap};

use kube::ResourceExt;
use kvfleet_crds::{Tenant, names::LAST_APPLIED};

use super::typed::Presence;
use crate::runtime::key::{Key, key};

#[derive(Default)]
pub struct TenantIndex {
    /// For each cluster, the requested tenant names with the keys of their Tenants.
    by_cluster: HashMap<Key, BTreeSet<(String, Key)>>,
    by_namespace: HashMap<String, BTreeSet<String>>,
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
    (metadata.managed_fields, metadata.owner_references) = (None, None);
    metadata.labels = None;
    let applied = metadata.annotations.take().and_then(|mut all| all.remove_entry(LAST_APPLIED));
    metadata.annotations = applied
        .filter(|(_, manifest)| manifest.contains(r#""prefix":null"#))
        .map(|entry| [entry].into());
}

impl TenantIndex {
    pub fn update(&mut self, tenant: &Tenant, presence: Presence) {
        let (namespace, name) = key(tenant);
        update_entry(
            &mut self.by_cluster,
            cluster_of(tenant),
            (tenant_name(tenant), key(tenant)),
            presence,
        );
        update_entry(&mut self.by_namespace, namespace, name, presence);
    }

    /// Returns a cluster's Tenants, optionally only those that request `name`.
    pub fn of_cluster<T: AsRef<Tenant>>(&mut self, cluster: &Key, name: Option<&str>, get: impl Fn(&Key) -> Option<T>) -> Vec<T> {
        let Some(entries) = self.by_cluster.get(cluster) else {
            return Vec::new();
        };
        let first = (name.unwrap_or_default().to_owned(), Key::default());
        let (mut found, mut replaced) = (Vec::new(), Vec::new());
        for entry in entries
            .range(first..)
            .take_while(|(other, _)| name.is_none_or(|name| name == other))
        {
            match get(&entry.1).filter(|tenant| cluster_of(tenant.as_ref()) == *cluster && tenant_name(tenant.as_ref()) == entry.0) {
                Some(tenant) => found.push(tenant),
                // The Tenant was deleted and recreated while the watch was down, so no delete event arrived.
                None => replaced.push(entry.clone()),
            }
        }
        for entry in replaced {
            update_entry(&mut self.by_cluster, cluster.clone(), entry, Presence::Deleted);
        }
        found
    }

    pub fn in_namespace(&self, namespace: &str) -> impl Iterator<Item = Key> {
        let names = self.by_namespace.get(namespace).into_iter().flatten();
        names.map(move |name| (namespace.to_owned(), name.clone()))
    }
}

fn update_entry<G: Clone + Eq + std::hash::Hash, T: Ord>(index: &mut HashMap<G, BTreeSet<T>>, group: G, entry: T, presence: Presence) {
    let entries = index.entry(group.clone()).or_default();
    match presence {
        Presence::Present => entries.insert(entry),
        Presence::Deleted => entries.remove(&entry),
    };
    if entries.is_empty() {
        index.remove(&group);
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
        index.update(&tenant("c", "x", "prod"), Presence::Present);
        for tenant in &all {
            index.update(tenant, Presence::Present);
        }
        let get = |target: &Key| all.iter().find(|tenant| key(*tenant) == *target).cloned().map(Box::new);
        for (name, count) in [(None, 3), (Some("x"), 2), (Some("y"), 1), (Some("w"), 0)] {
            assert_eq!(index.of_cluster(&cluster_of(&all[0]), name, get).len(), count, "{name:?}");
        }
        assert_eq!(index.in_namespace("b").count(), 2);
        for tenant in &all {
            index.update(tenant, Presence::Deleted);
        }
        assert!(index.by_cluster.is_empty() && index.by_namespace.is_empty());
    }
}
