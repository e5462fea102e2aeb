//! Watch caches shared by all controllers: the custom resources, trimmed pods and PVCs, and the metadata of the other managed objects.
//!
//! There is one set of watches per watched namespace, or one for all namespaces. Changes are sent to [`triggers`]. Secrets are not
//! cached: they are read on demand.

mod dictionary;
mod optional;
pub mod packed;
pub mod scope;
pub mod secret_changes;
pub mod store;
pub mod stores;
pub mod tenants;
pub mod triggers;
pub mod typed;
mod unreadable;
pub mod watch;
pub mod workloads;

use std::sync::{Arc, atomic::Ordering};

use futures::{
    FutureExt,
    future::{self, BoxFuture},
};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, PersistentVolumeClaim, Pod},
};
use kube::{Client, api::PartialObjectMeta};
use kvfleet_crds::{KvBackup, KvCluster, KvRestore, Tenant};

use self::{
    scope::Scope,
    stores::Stores,
    triggers::Triggers,
    typed::{TypedCache, WatchTask},
    workloads::WorkloadCaches,
};
use super::key::Key;

pub struct Caches {
    scopes: Vec<Stores>,
    synced: tokio::sync::watch::Receiver<bool>,
}

/// The watches that keep the stores up to date.
pub struct Watches {
    watches: Vec<WatchTask>,
    waiter: SyncWaiter,
}

impl Watches {
    /// Runs the watches until the future is dropped.
    pub async fn run(self) {
        let Watches { watches, waiter } = self;
        future::join(waiter.wait(), future::join_all(watches)).await;
    }
}

/// Combines the initial lists of all required stores into one flag.
struct SyncWaiter {
    stores: Vec<BoxFuture<'static, ()>>,
    synced: tokio::sync::watch::Sender<bool>,
}

impl SyncWaiter {
    /// Waits for the initial list of every required store, then wakes the callers of [`Caches::wait_for_sync`].
    async fn wait(self) {
        let SyncWaiter { stores, synced } = self;
        future::join_all(stores).await;
        synced.send_replace(true);
    }
}

/// Returns a sync future for each store that reconcile decisions depend on.
fn required_stores(stores: &Stores) -> Vec<BoxFuture<'static, ()>> {
    let Stores {
        scope: _,
        clusters,
        pods,
        config_maps,
        stateful_sets,
        claims,
        // Only the Tenant controller waits for these, so a stalled Tenant list blocks no KvCluster.
        tenants: _,
        tenant_index: _,
        // Their CRDs or permissions may be missing.
        backups: _,
        restores: _,
        workloads: _,
        // Only lets a primary transfer leadership before it is evicted.
        cordoned: _,
        // These only save reads of objects that are up to date.
        service_accounts: _,
        services: _,
        disruption_budgets: _,
        network_policies: _,
    } = stores;
    vec![
        clusters.store.clone().wait_for_sync().boxed(),
        pods.clone().wait_for_sync().boxed(),
        config_maps.clone().wait_for_sync().boxed(),
        stateful_sets.clone().wait_for_sync().boxed(),
        claims.clone().wait_for_sync().boxed(),
    ]
}

impl Caches {
    /// Creates the stores, which stay empty until the watches run.
    pub fn open(client: &Client, scopes: Vec<Scope>, triggers: &Arc<Triggers>) -> (Self, Watches) {
        let (scopes, watches): (Vec<Stores>, Vec<_>) = scopes.into_iter().map(|scope| Stores::open(client, scope, triggers)).unzip();
        let (sender, synced) = tokio::sync::watch::channel(false);
        let waiter = SyncWaiter {
            stores: scopes.iter().flat_map(required_stores).collect(),
            synced: sender,
        };
        let watches = watches.into_iter().flatten().collect();
        (Caches { scopes, synced }, Watches { watches, waiter })
    }

    /// Returns the KvCluster cache of each scope.
    pub fn cluster_caches(&self) -> Vec<TypedCache<KvCluster>> {
        self.scopes.iter().map(|stores| stores.clusters.clone()).collect()
    }

    /// Returns the Tenant cache of each scope.
    pub fn tenant_caches(&self) -> Vec<TypedCache<Tenant>> {
        self.scopes.iter().map(|stores| stores.tenants.clone()).collect()
    }

    /// Returns the KvBackup cache of each scope.
    pub fn backup_caches(&self) -> Vec<TypedCache<KvBackup>> {
        self.scopes.iter().map(|stores| stores.backups.clone()).collect()
    }

    pub fn backup(&self, backup: &Key) -> Option<Arc<KvBackup>> {
        self.stores(&backup.0)?.backups.get(backup)
    }

    /// Returns the KvBackups of a cluster, or `None` until they have been listed.
    pub fn backups_of(&self, (namespace, cluster): &Key) -> Option<Vec<Arc<KvBackup>>> {
        let cache = &self.stores(namespace)?.backups;
        cache.listed_in(namespace, |backup| backup.spec.cluster_ref.name == *cluster)
    }

    /// Returns the KvRestore cache of each scope.
    pub fn restore_caches(&self) -> Vec<TypedCache<KvRestore>> {
        self.scopes.iter().map(|stores| stores.restores.clone()).collect()
    }

    /// Returns the KvRestores of a cluster, or `None` until they have been listed.
    pub fn restores_of(&self, (namespace, cluster): &Key) -> Option<Vec<Arc<KvRestore>>> {
        let cache = &self.stores(namespace)?.restores;
        cache.listed_in(namespace, |restore| restore.spec.cluster_ref.name == *cluster)
    }

    /// Returns the KvRestore that makes the cluster a standby.
    pub fn standby_of(&self, cluster: &KvCluster) -> Option<Arc<KvRestore>> {
        let restores = self.restores_of(&super::key::key(cluster))?;
        restores.into_iter().find(|restore| restore.is_standby_of(cluster))
    }

    /// Returns the caches of kvbackup's objects, or `None` until they have synced. The first call starts their watches.
    pub fn workloads(&self, namespace: &str) -> Option<&WorkloadCaches> {
        Some(&self.stores(namespace)?.workloads).filter(|workloads| workloads.start())
    }

    pub fn cluster(&self, cluster: &Key) -> Option<Arc<KvCluster>> {
        self.stores(&cluster.0)?.clusters.get(cluster)
    }

    pub fn cluster_count(&self) -> usize {
        self.scopes.iter().map(|stores| stores.clusters.store.count()).sum()
    }

    pub fn clusters(&self, namespace: &str) -> Vec<Arc<KvCluster>> {
        self.stores(namespace)
            .map_or_else(Vec::new, |stores| stores.clusters.store.in_namespace(namespace, |_| true))
    }

    /// Whether the namespace's Tenants have been listed. Until then, an empty result does not mean that there are none.
    pub fn tenants_synced(&self, namespace: &str) -> bool {
        self.stores(namespace)
            .is_some_and(|stores| stores.tenants.listed.load(Ordering::Relaxed))
    }

    /// Like [`Caches::tenants_synced`], for every watched namespace. A cluster can have Tenants in any of them.
    pub fn all_tenants_synced(&self) -> bool {
        self.scopes.iter().all(|stores| stores.tenants.listed.load(Ordering::Relaxed))
    }

    pub fn is_watched(&self, namespace: &str) -> bool {
        self.stores(namespace).is_some()
    }

    pub fn tenant(&self, tenant: &Key) -> Option<Arc<Tenant>> {
        self.stores(&tenant.0)?.tenants.get(tenant)
    }

    pub fn has_tenant(&self, tenant: &Key) -> bool {
        self.stores(&tenant.0).is_some_and(|stores| stores.tenants.store.contains(tenant))
    }

    /// Parses the Tenants in any namespace that reference a cluster, whether or not the cluster allows them.
    pub fn tenants(&self, cluster: &Key) -> Vec<Arc<Tenant>> {
        self.tenants_named(cluster, None)
    }

    /// Returns the cluster's Tenants that request this tenant name, or all of them for `None`.
    pub fn tenants_named(&self, cluster: &Key, name: Option<&str>) -> Vec<Arc<Tenant>> {
        self.tenant_keys(cluster, name).iter().filter_map(|key| self.tenant(key)).collect()
    }

    /// Like [`Caches::tenants_named`], without parsing them.
    pub fn tenant_keys(&self, cluster: &Key, name: Option<&str>) -> Vec<Key> {
        let naming = name.and_then(|_| self.cluster(cluster)?.spec.tenancy.naming).unwrap_or_default();
        self.scopes
            .iter()
            .flat_map(|stores| stores.tenant_index.lock().of_cluster(cluster, naming, name))
            .collect()
    }

    /// Returns the sum of the Tenants' storage quotas on a shard, or `None` until all Tenants have been listed.
    pub fn quota_bytes(&self, cluster: &Key, shard: u32) -> Option<u64> {
        let of_scope = |stores: &Stores| stores.tenant_index.lock().quota_bytes(cluster, shard);
        self.all_tenants_synced()
            .then(|| self.scopes.iter().map(of_scope).fold(0, u64::saturating_add))
    }

    pub fn tenant_keys_in(&self, namespace: &str) -> impl Iterator<Item = Key> {
        self.stores(namespace)
            .into_iter()
            .flat_map(move |stores| stores.tenants.store.keys_in(namespace))
    }

    pub fn tenants_in(&self, namespace: &str) -> impl Iterator<Item = Arc<Tenant>> {
        self.tenant_keys_in(namespace).filter_map(|key| self.tenant(&key))
    }

    pub fn has_tenants_in(&self, namespace: &str) -> bool {
        self.tenant_keys_in(namespace).next().is_some()
    }

    /// Returns the pods of a cluster's members, sorted by name.
    pub fn pods(&self, cluster: &Key) -> Vec<Arc<Pod>> {
        self.stores(&cluster.0)
            .map_or_else(Vec::new, |stores| stores.pods.of_cluster(cluster))
    }

    pub fn config_maps(&self, cluster: &Key) -> Vec<Arc<PartialObjectMeta<ConfigMap>>> {
        self.stores(&cluster.0)
            .map_or_else(Vec::new, |stores| stores.config_maps.of_cluster(cluster))
    }

    /// Returns a cluster's PVCs, trimmed to the fields that the operator reads.
    pub fn claims(&self, cluster: &Key) -> Vec<Arc<PersistentVolumeClaim>> {
        self.stores(&cluster.0)
            .map_or_else(Vec::new, |stores| stores.claims.of_cluster(cluster))
    }

    /// Whether the operator has permission to watch nodes.
    pub fn watches_nodes(&self) -> bool {
        self.scopes.iter().any(|stores| stores.scope == Scope::All)
    }

    /// Whether a node is cordoned. Always false if the operator may not watch nodes.
    pub fn is_cordoned(&self, node: &str) -> bool {
        self.scopes.iter().any(|stores| stores.cordoned.contains(node))
    }

    pub fn stateful_set(&self, key: &Key) -> Option<Arc<PartialObjectMeta<StatefulSet>>> {
        self.stores(&key.0)?.stateful_sets.get(key)
    }

    /// Whether `version` supports this kind.
    pub fn is_cached_kind(kind: &str) -> bool {
        matches!(
            kind,
            "ServiceAccount"
                | "ConfigMap"
                | "Service"
                | "StatefulSet"
                | "PodDisruptionBudget"
                | "NetworkPolicy"
                | "PersistentVolumeClaim"
                | "Deployment"
        )
    }

    /// Returns the resource version of a cached object.
    pub fn version(&self, kind: &str, object: &Key) -> Option<String> {
        let stores = self.stores(&object.0)?;
        match kind {
            "ServiceAccount" => stores.service_accounts.version(object),
            "ConfigMap" => stores.config_maps.version(object),
            "Service" => stores.services.version(object),
            "StatefulSet" => stores.stateful_sets.version(object),
            "PodDisruptionBudget" => stores.disruption_budgets.version(object),
            "NetworkPolicy" => stores
                .network_policies
                .version(object)
                .or_else(|| stores.workloads.network_policies.version(object)),
            "Deployment" => stores.workloads.deployments.version(object),
            "PersistentVolumeClaim" => stores.claims.version(object),
            _ => None,
        }
    }

    /// Returns a function that reports whether the stores have synced.
    pub fn sync_probe(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let synced = self.synced.clone();
        move || *synced.borrow()
    }

    /// Waits for the initial sync of the stores. Any number of tasks may wait. Controllers call this before they start, so that no
    /// reconcile blocks on a store or acts on an unsynced one.
    pub async fn wait_for_sync(&self) {
        let mut synced = self.synced.clone();
        // An error means that the watches have ended, and `run` then stops the process.
        let _ = synced.wait_for(|synced| *synced).await;
    }

    fn stores(&self, namespace: &str) -> Option<&Stores> {
        self.scopes.iter().find(|stores| stores.scope.contains(namespace))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{store::Store, *};

    #[tokio::test(start_paused = true)]
    async fn sync_wakes_all_waiters() {
        let store = Store::<KvCluster>::default();
        let (sender, synced) = tokio::sync::watch::channel(false);
        let waiter = SyncWaiter {
            stores: vec![store.clone().wait_for_sync().boxed()],
            synced: sender,
        };
        let caches = Arc::new(Caches {
            scopes: Vec::new(),
            synced,
        });
        let mut waiting = tokio::task::JoinSet::new();
        for _ in 0..5 {
            let caches = caches.clone();
            waiting.spawn(async move { caches.wait_for_sync().await });
        }
        waiting.spawn(waiter.wait());
        tokio::task::yield_now().await;
        store.fill(&Store::default());
        // The paused clock advances only when no task can run.
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(std::iter::from_fn(|| waiting.try_join_next()).flatten().count(), 6);
    }
}
