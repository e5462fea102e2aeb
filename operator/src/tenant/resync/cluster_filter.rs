//! Filters KvCluster changes down to the few that affect Tenants, and requeues the Tenants for those.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvfleet_crds::{
    KvCluster, KvRestore,
    cluster::{MovePhase, Purge, Tenancy, TenantOverride, TlsMode},
    names::ANNOTATION_ADOPT_PREFIX,
};

use crate::{
    floor,
    runtime::key::Key,
    tenant::{apply::route, observe::redis_port::RedisPort, retained::full_namespaces, shared::SharedState},
};

/// Holds the last observed summary of each cluster.
#[derive(Default)]
pub struct ClusterFilter {
    summaries: HashMap<Key, ClusterSummary>,
    /// The tenant name of each move in status, and whether it is committed, by cluster.
    moves: HashMap<Key, BTreeSet<(String, bool)>>,
    /// The entries of `tenancy.overrides`, by cluster.
    overrides: HashMap<Key, Vec<TenantOverride>>,
    /// The number of promoted tenants, by cluster.
    promoted: HashMap<Key, u64>,
}

/// The fields of a KvCluster that affect its Tenants.
#[derive(PartialEq)]
struct ClusterSummary {
    uid: Option<String>,
    /// Without the overrides, which affect single Tenants, and the pins, which do not affect a placed Tenant until it has moved.
    tenancy: Option<Tenancy>,
    is_paused: bool,
    is_below_floor: bool,
    is_hibernated: bool,
    is_read_only: bool,
    is_deleting: bool,
    cluster_id: Option<String>,
    /// The mode, the endpoint and the CA bundle, which go into Secrets.
    tls: Option<(TlsMode, Option<String>, Option<String>)>,
    external_url: Option<String>,
    redis: Option<RedisPort>,
    /// A request starts a resync, and its result ends the wait of a Tenant.
    pending_purge: Option<Purge>,
    full_namespaces: BTreeSet<String>,
    /// The names of the OIDC issuers.
    issuers: Vec<String>,
    /// The annotations that consent to an adoption, with their values.
    adoptions: Vec<(String, String)>,
    /// The pending KvRestores, which placement may wait for.
    restores: BTreeSet<String>,
    awaits_restore: bool,
    is_standby: bool,
    shards: Vec<ShardSummary>,
}

#[derive(PartialEq)]
struct ShardSummary {
    /// The member that formed the group. A different id means a new group with a new log.
    bootstrap_id: Option<String>,
    available: Option<String>,
    /// Detects that `Available` changed and changed back between two events, so that Tenants that saw the first change are requeued.
    available_since: Option<Time>,
}

impl ClusterFilter {
    /// Handles a changed or deleted KvCluster. Requeues its Tenants if the change affects them. Returns whether a resync is due.
    pub fn handle_change(&mut self, shared: &SharedState, key: &Key) -> bool {
        let cluster = shared.context.caches.cluster(key);
        self.requeue_moved(shared, key, cluster.as_deref());
        let has_new_overrides = self.requeue_overridden(shared, key, cluster.as_deref());
        let restores = cluster.as_ref().and_then(|_| shared.context.caches.restores_of(key));
        let restores = restores.unwrap_or_default();
        let summary = ClusterSummary::of(cluster.as_deref(), &restores);
        let standbys = restores.iter().filter(|restore| restore.spec.standby.is_some());
        let promoted: u64 = standbys
            .filter_map(|standby| standby.status.as_ref()?.restored)
            .fold(0, u64::saturating_add);
        let has_promoted = self.promoted.remove(key).unwrap_or_default() != promoted;
        self.promoted.extend((promoted > 0).then(|| (key.clone(), promoted)));
        let before = self.summaries.get(key);
        if before == Some(&summary) {
            // The resync requeues only the Tenants that a promotion has committed so far.
            return has_promoted || has_new_overrides;
        }
        shared.signers.forget(key);
        let group = |summary: &ClusterSummary| {
            (
                summary.uid.clone(),
                summary.shards.iter().map(|shard| shard.bootstrap_id.clone()).collect::<Vec<_>>(),
            )
        };
        if before.map(group) != Some(group(&summary)) {
            shared.forget(key);
        }
        if before.map(|before| &before.uid) != Some(&summary.uid) {
            shared.balancers.forget(key);
        }
        match cluster {
            Some(_) => self.summaries.insert(key.clone(), summary),
            None => self.summaries.remove(key),
        };
        shared.requeue_tenants(key, None);
        true
    }

    /// Requeues only the Tenants whose override has changed, so that a throttle waits for no other Tenant. Returns whether any has.
    fn requeue_overridden(&mut self, shared: &SharedState, key: &Key, cluster: Option<&KvCluster>) -> bool {
        let before = self.overrides.remove(key).unwrap_or_default();
        let after = cluster.map(|cluster| cluster.spec.tenancy.overrides.clone()).unwrap_or_default();
        let has_changed = before != after;
        if has_changed {
            let removed = before.iter().filter(|entry| !after.contains(entry));
            for entry in after.iter().filter(|entry| !before.contains(entry)).chain(removed) {
                shared.requeue_tenants(key, Some(&entry.tenant));
            }
        }

        if !after.is_empty() {
            self.overrides.insert(key.clone(), after);
        }
        has_changed
    }

    /// Requeues only the Tenants whose move was committed or is no longer listed, so that emptying a shard takes two reconciles for each.
    fn requeue_moved(&mut self, shared: &SharedState, key: &Key, cluster: Option<&KvCluster>) {
        let moves = cluster.iter().flat_map(|cluster| &cluster.status).flat_map(|status| &status.moves);
        let moves: BTreeSet<_> = moves
            .map(|entry| (entry.tenant.clone(), entry.phase == MovePhase::Finishing))
            .collect();
        for (name, _) in self.moves.remove(key).unwrap_or_default().difference(&moves) {
            shared.requeue_tenants(key, Some(name));
        }
        if !moves.is_empty() {
            self.moves.insert(key.clone(), moves);
        }
    }
}

impl ClusterSummary {
    fn of(cluster: Option<&KvCluster>, restores: &[Arc<KvRestore>]) -> Self {
        let status = cluster.and_then(|cluster| cluster.status.as_ref());
        let issuers = cluster.into_iter().flat_map(|cluster| &cluster.spec.auth.issuers);
        let annotations = cluster.into_iter().flat_map(ResourceExt::annotations);
        ClusterSummary {
            uid: cluster.and_then(ResourceExt::uid),
            tenancy: cluster.map(|cluster| Tenancy {
                overrides: Vec::new(),
                placement: Vec::new(),
                ..cluster.spec.tenancy.clone()
            }),
            is_paused: cluster.is_some_and(|cluster| cluster.spec.maintenance.paused),
            is_below_floor: cluster.is_some_and(floor::is_below),
            is_hibernated: cluster.is_some_and(|cluster| cluster.spec.maintenance.hibernated),
            is_read_only: cluster.is_some_and(|cluster| cluster.spec.maintenance.read_only),
            is_deleting: cluster.is_some_and(|cluster| cluster.metadata.deletion_timestamp.is_some()),
            cluster_id: status.and_then(|status| status.cluster_id.clone()),
            tls: status
                .and_then(|status| status.tls.as_ref())
                .map(|tls| (tls.mode, tls.endpoint.clone(), tls.ca_bundle.clone())),
            external_url: cluster.and_then(|cluster| cluster.spec.service.external_url.clone()),
            redis: cluster.map(RedisPort::of),
            pending_purge: cluster.and_then(KvCluster::pending_purge).cloned(),
            full_namespaces: cluster.map(full_namespaces).unwrap_or_default(),
            issuers: issuers.map(|issuer| issuer.name.clone()).collect(),
            adoptions: annotations
                .filter(|(key, _)| key.starts_with(ANNOTATION_ADOPT_PREFIX))
                .map(|(key, uid)| (key.clone(), uid.clone()))
                .collect(),
            restores: restores
                .iter()
                .filter(|restore| restore.is_pending())
                .map(|restore| restore.name_any())
                .collect(),
            awaits_restore: cluster.is_some_and(|cluster| cluster.awaited_restore().is_some()),
            is_standby: cluster.is_some_and(|cluster| restores.iter().any(|restore| restore.is_standby_of(cluster))),
            shards: cluster
                .into_iter()
                .flat_map(|cluster| route::shards(cluster).map(|shard| ShardSummary::of(cluster, shard)))
                .collect(),
        }
    }
}

impl ShardSummary {
    fn of(cluster: &KvCluster, index: u32) -> Self {
        let own = cluster
            .status
            .iter()
            .flat_map(|status| &status.shards)
            .find(|shard| shard.index == index);
        let available = route::available_condition(cluster, index);
        ShardSummary {
            bootstrap_id: own.and_then(|shard| shard.bootstrap_id.clone()),
            available_since: available.map(|condition| condition.last_transition_time.clone()),
            available: available.map(|condition| condition.status.clone()),
        }
    }
}
