//! What the operator keeps in memory of the API server, once for all controllers: KvClusters, Tenants, the members' pods without what is
//! not read, and of every other object only its metadata.
//!
//! In: watches, one set for each namespace worked in, or one for all. Out: lookups by name and by cluster, and word of each change
//! ([`super::triggers`]). Absent: Secrets, which are read when they are needed; decisions on a store that was never filled.

mod claims;
pub mod typed;
mod nodes;
pub mod packed;
pub mod scope;
pub mod stores;
pub mod tenants;
mod unreadable;

use std::sync::{Arc, atomic::Ordering};

use futures::{
    FutureExt,
    future::{self, BoxFuture},
};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, PersistentVolumeClaim, Pod},
};
use kube::{Client, Resource, api::PartialObjectMeta, runtime::reflector::Store};
use kvfleet_crds::{KvCluster, Tenant};
use tokio::sync::watch;

use self::{
    typed::{TypedCache, WatchTask},
    scope::Scope,
    stores::Stores,
};
use super::{key::Key, triggers::Triggers};

pub struct Caches {
    scopes: Vec<Stores>,
    synced: watch::Receiver<bool>,
}

/// What keeps the stores current.
pub struct Watches {
    watches: Vec<WatchTask>,
    waiter: SyncWaiter,
}

impl Watches {
    /// Watches for as long as it is polled.
    pub async fn run(self) {
        let Watches { watches, waiter } = self;
        future::join(waiter.wait(), future::join_all(watches)).await;
    }
}

/// The one that waits for the stores. There is one of it: a kube-runtime store wakes only the last of several that wait for it, and the
/// others would wait without end. Everything else waits in [`Caches::filled`], where each is woken.
struct SyncWaiter {
    stores: Vec<BoxFuture<'static, ()>>,
    synced: watch::Sender<bool>,
}

impl SyncWaiter {
    /// Resolves, and lets go those who wait in [`Caches::filled`], when every store that decisions are made on has been filled once.
    async fn wait(self) {
        let SyncWaiter { stores, synced } = self;
        future::join_all(stores).await;
        synced.send_replace(true);
    }
}

/// Resolves when a store has been filled once. It takes the store's only place to wait.
#[expect(clippy::disallowed_methods, reason = "called once for each store: see `Filling`")]
async fn wait_for_store<K>(store: Store<K>)
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    // An error says that the watch is gone, which ends the process elsewhere.
    let _ = store.wait_until_ready().await;
}

/// Those that decisions are made on.
fn required_stores(stores: &Stores) -> Vec<BoxFuture<'static, ()>> {
    let Stores {
        scope: _,
        clusters,
        pods,
        config_maps,
        stateful_sets,
        claims,
        // Waited for by their controller, and by nothing else: a list of Tenants that does not come holds up no KvCluster.
        tenants: _,
        tenant_index: _,
        // Only lets a primary hand over sooner than its eviction would.
        cordoned: _,
        // Only spare a read of what is as wanted.
        service_accounts: _,
        services: _,
        disruption_budgets: _,
        network_policies: _,
    } = stores;
    vec![
        wait_for_store(clusters.store.clone()).boxed(),
        pods.clone().wait_for_sync().boxed(),
        config_maps.clone().wait_for_sync().boxed(),
        stateful_sets.clone().wait_for_sync().boxed(),
        claims.clone().wait_for_sync().boxed(),
    ]
}

impl Caches {
    /// The stores, empty until the watches run.
    pub fn open(client: &Client, scopes: Vec<Scope>, triggers: &Arc<Triggers>) -> (Self, Watches) {
        let (scopes, watches): (Vec<Stores>, Vec<_>) = scopes.into_iter().map(|scope| Stores::open(client, scope, triggers)).unzip();
        let (sender, synced) = watch::channel(false);
        let waiter = SyncWaiter {
            stores: scopes.iter().flat_map(required_stores).collect(),
            synced: sender,
        };
        let watches = watches.into_iter().flatten().collect();
        (Caches { scopes, synced }, Watches { watches, waiter })
    }

    /// The KvClusters of each scope.
    pub fn cluster_caches(&self) -> Vec<TypedCache<KvCluster>> {
        self.scopes.iter().map(|stores| stores.clusters.clone()).collect()
    }

    /// The Tenants of each scope.
    pub fn tenant_caches(&self) -> Vec<TypedCache<Tenant>> {
        self.scopes.iter().map(|stores| stores.tenants.clone()).collect()
    }

    pub fn cluster(&self, cluster: &Key) -> Option<Arc<KvCluster>> {
        self.stores(&cluster.0)?.clusters.get(cluster)
    }

    pub fn cluster_count(&self) -> usize {
        self.scopes.iter().map(|stores| stores.clusters.store.len()).sum()
    }

    pub fn clusters(&self, namespace: &str) -> Vec<Arc<KvCluster>> {
        self.stores(namespace).map_or_else(Vec::new, |stores| {
            let clusters = &stores.clusters.store;
            clusters.state_filter(|cluster| cluster.metadata.namespace.as_deref() == Some(namespace))
        })
    }

    /// Whether the Tenants of a namespace are known: an empty store holds none either.
    pub fn tenants_synced(&self, namespace: &str) -> bool {
        self.stores(namespace)
            .is_some_and(|stores| stores.tenants.listed.load(Ordering::Relaxed))
    }

    /// Whether the operator works in a namespace.
    pub fn is_watched(&self, namespace: &str) -> bool {
        self.stores(namespace).is_some()
    }

    pub fn tenant(&self, tenant: &Key) -> Option<Arc<Tenant>> {
        self.stores(&tenant.0)?.tenants.get(tenant)
    }

    /// The Tenants that name a cluster, in any namespace, whether or not it consents.
    pub fn tenants(&self, cluster: &Key) -> Vec<Arc<Tenant>> {
        self.tenants_named(cluster, None)
    }

    /// Those of them that want a tenant name; with none, all.
    pub fn tenants_named(&self, cluster: &Key, name: Option<&str>) -> Vec<Arc<Tenant>> {
        let found = |stores: &Stores| stores.tenant_index.lock().of_cluster(cluster, name, |key| stores.tenants.get(key));
        self.scopes.iter().flat_map(found).collect()
    }

    pub fn tenants_in(&self, namespace: &str) -> Vec<Arc<Tenant>> {
        let Some(stores) = self.stores(namespace) else { return Vec::new() };
        let index = stores.tenant_index.lock();
        index.in_namespace(namespace).filter_map(|key| stores.tenants.get(&key)).collect()
    }

    pub fn has_tenants_in(&self, namespace: &str) -> bool {
        self.stores(namespace)
            .is_some_and(|stores| stores.tenant_index.lock().in_namespace(namespace).next().is_some())
    }

    /// The pods of a cluster's members, by name.
    pub fn pods(&self, cluster: &Key) -> Vec<Arc<Pod>> {
        self.stores(&cluster.0)
            .map_or_else(Vec::new, |stores| stores.pods.of_cluster(cluster))
    }

    /// The metadata of a cluster's ConfigMaps.
    pub fn config_maps(&self, cluster: &Key) -> Vec<Arc<PartialObjectMeta<ConfigMap>>> {
        self.stores(&cluster.0)
            .map_or_else(Vec::new, |stores| stores.config_maps.of_cluster(cluster))
    }

    /// A cluster's volume claims, without what is not read.
    pub fn claims(&self, cluster: &Key) -> Vec<Arc<PersistentVolumeClaim>> {
        self.stores(&cluster.0)
            .map_or_else(Vec::new, |stores| stores.claims.of_cluster(cluster))
    }

    /// Whether the operator has the right to see nodes.
    pub fn watches_nodes(&self) -> bool {
        self.scopes.iter().any(|stores| stores.scope == Scope::All)
    }

    /// Whether a node is cordoned; false where the operator may not see nodes.
    pub fn is_cordoned(&self, node: &str) -> bool {
        self.scopes.iter().any(|stores| stores.cordoned.contains(node))
    }

    pub fn stateful_set(&self, key: &Key) -> Option<Arc<PartialObjectMeta<StatefulSet>>> {
        self.stores(&key.0)?.stateful_sets.get(key)
    }

    /// Whether objects of this kind have a version here.
    pub fn is_cached_kind(kind: &str) -> bool {
        matches!(
            kind,
            "ServiceAccount" | "ConfigMap" | "Service" | "StatefulSet" | "PodDisruptionBudget" | "NetworkPolicy" | "PersistentVolumeClaim"
        )
    }

    /// The version of an object, if its kind is kept here and it is known.
    pub fn version(&self, kind: &str, object: &Key) -> Option<String> {
        let stores = self.stores(&object.0)?;
        match kind {
            "ServiceAccount" => stores.service_accounts.version(object),
            "ConfigMap" => stores.config_maps.version(object),
            "Service" => stores.services.version(object),
            "StatefulSet" => stores.stateful_sets.version(object),
            "PodDisruptionBudget" => stores.disruption_budgets.version(object),
            "NetworkPolicy" => stores.network_policies.version(object),
            "PersistentVolumeClaim" => stores.claims.version(object),
            _ => None,
        }
    }

    /// Tells whether the stores have been filled once.
    pub fn sync_probe(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let synced = self.synced.clone();
        move || *synced.borrow()
    }

    /// Resolves when the stores have been filled once: any number may wait. Controllers wait here before they start, so that no
    /// reconciliation waits for a store or decides on one that is not filled.
    pub async fn wait_for_sync(&self) {
        let mut synced = self.synced.clone();
        // An error says that the one who fills is gone, which ends the process elsewhere.
        let _ = synced.wait_for(|synced| *synced).await;
    }

    fn stores(&self, namespace: &str) -> Option<&Stores> {
        self.scopes.iter().find(|stores| stores.scope.contains(namespace))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kube::runtime::{reflector, watcher};

    use super::*;

    /// A kube-runtime store wakes the last of them alone.
    #[tokio::test]
    async fn sync_wakes_all_waiters() {
        let (store, mut writer) = reflector::store::<KvCluster>();
        let (sender, synced) = watch::channel(false);
        let waiter = SyncWaiter {
            stores: vec![wait_for_store(store).boxed()],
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
        writer.apply_watcher_event(&watcher::Event::Init);
        writer.apply_watcher_event(&watcher::Event::InitDone);
        let all = async { while waiting.join_next().await.is_some() {} };
        tokio::time::timeout(Duration::from_secs(10), all).await.expect("one was not woken");
    }
}
