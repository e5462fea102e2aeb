//! The caches of one scope ([`Stores`]) and their watches. Most kinds are cached as metadata only, and pods are trimmed to the fields that
//! the operator reads.

use std::{fmt::Debug, sync::Arc};

use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{
        ConfigMap, Container, Node, PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeClaimStatus, Pod, PodCondition,
        PodSpec, PodStatus, Service, ServiceAccount,
    },
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
};
use kube::{
    Api, Client, Resource,
    api::{ObjectMeta, PartialObjectMeta},
    runtime::reflector::ObjectRef,
};
use kvfleet_crds::{
    KvBackup, KvCluster, KvRestore, Tenant,
    names::{LABEL_APPLICATION, LABEL_INSTANCE, LABEL_MANAGED_BY, LAST_APPLIED, MANAGER, NODE_APPLICATION},
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    optional::open_optional,
    packed::PackedCache,
    scope::Scope,
    tenants::{self, TenantIndex, cluster_of},
    triggers::{ClusterChange, Triggers},
    typed::{Presence, TypedCache, WatchTask, open_cache},
    unreadable::open_tolerant,
    watch,
    workloads::{Dependents, WorkloadCaches},
};
use crate::runtime::{
    key::{Key, key, reference},
    locked::Locked,
};

pub struct Stores {
    pub scope: Scope,
    pub clusters: TypedCache<KvCluster>,
    pub tenants: TypedCache<Tenant>,
    pub tenant_index: Arc<Locked<TenantIndex>>,
    pub backups: TypedCache<KvBackup>,
    pub restores: TypedCache<KvRestore>,
    pub workloads: WorkloadCaches,
    pub pods: Arc<PackedCache<Pod>>,
    pub service_accounts: Arc<PackedCache<PartialObjectMeta<ServiceAccount>>>,
    /// The members' configuration files.
    pub config_maps: Arc<PackedCache<PartialObjectMeta<ConfigMap>>>,
    pub services: Arc<PackedCache<PartialObjectMeta<Service>>>,
    pub stateful_sets: Arc<PackedCache<PartialObjectMeta<StatefulSet>>>,
    pub disruption_budgets: Arc<PackedCache<PartialObjectMeta<PodDisruptionBudget>>>,
    pub network_policies: Arc<PackedCache<PartialObjectMeta<NetworkPolicy>>>,
    pub claims: Arc<PackedCache<PersistentVolumeClaim>>,
    pub cordoned: CordonedNodes,
}

impl Stores {
    /// Creates the stores, which stay empty until the returned watches are polled.
    pub fn open(client: &Client, scope: Scope, triggers: &Arc<Triggers>) -> (Self, Vec<WatchTask>) {
        let mut watches = Vec::new();
        let tenant_index = Arc::default();
        let backups = backups(scope.api(client), triggers.clone(), &mut watches);
        let restores = restores(scope.api(client), triggers.clone(), &mut watches);
        let dependents = dependents(backups.clone(), restores.clone(), triggers.clone());
        let stores = Stores {
            clusters: clusters(scope.api(client), triggers.clone(), dependents.clone(), &mut watches),
            tenants: tenants(scope.api(client), Arc::clone(&tenant_index), triggers.clone(), &mut watches),
            tenant_index,
            backups,
            restores,
            workloads: WorkloadCaches::open(client, &scope, &dependents, &mut watches),
            pods: managed(scope.api(client), trim_pod, triggers, &mut watches),
            service_accounts: managed(scope.api(client), keep_version_only, triggers, &mut watches),
            config_maps: managed(scope.api(client), strip_managed_fields, triggers, &mut watches),
            services: managed(scope.api(client), keep_version_only, triggers, &mut watches),
            stateful_sets: managed(scope.api(client), strip_managed_fields, triggers, &mut watches),
            disruption_budgets: managed(scope.api(client), keep_version_only, triggers, &mut watches),
            network_policies: managed(scope.api(client), keep_version_only, triggers, &mut watches),
            claims: managed(scope.api(client), trim_claim, triggers, &mut watches),
            cordoned: CordonedNodes::open(client, &scope, &mut watches),
            scope,
        };
        (stores, watches)
    }
}

fn clusters(api: Api<KvCluster>, triggers: Arc<Triggers>, dependents: Dependents, watches: &mut Vec<WatchTask>) -> TypedCache<KvCluster> {
    open_tolerant(api, watch::config(), strip_managed_fields, watches, move |cluster, presence| {
        if presence == Presence::Present {
            triggers.cluster(ObjectRef::from_obj(cluster));
        }
        triggers.change(ClusterChange::Cluster(key(cluster)));
        dependents(&key(cluster));
    })
}

fn tenants(api: Api<Tenant>, index: Arc<Locked<TenantIndex>>, triggers: Arc<Triggers>, watches: &mut Vec<WatchTask>) -> TypedCache<Tenant> {
    open_tolerant(api, watch::config(), tenants::trim, watches, move |tenant, presence| {
        index.lock().update(tenant, presence);
        match presence {
            Presence::Present => triggers.tenant(ObjectRef::from_obj(tenant)),
            Presence::Deleted => triggers.change(ClusterChange::TenantDeleted(cluster_of(tenant))),
        }
    })
}

fn backups(api: Api<KvBackup>, triggers: Arc<Triggers>, watches: &mut Vec<WatchTask>) -> TypedCache<KvBackup> {
    open_optional(api, strip_managed_fields, watches, move |backup, presence| {
        if presence == Presence::Present {
            triggers.backup(ObjectRef::from_obj(backup));
        }
        // The cluster issues the agent's certificate.
        triggers.cluster(reference(&(key(backup).0, backup.spec.cluster_ref.name.clone())));
    })
}

fn restores(api: Api<KvRestore>, triggers: Arc<Triggers>, watches: &mut Vec<WatchTask>) -> TypedCache<KvRestore> {
    open_optional(api, strip_managed_fields, watches, move |restore, presence| {
        if presence == Presence::Present {
            triggers.restore(ObjectRef::from_obj(restore));
        }
        // The cluster issues the restore's certificate. It and its Tenants may wait for the restore.
        let cluster = (key(restore).0, restore.spec.cluster_ref.name.clone());
        triggers.cluster(reference(&cluster));
        triggers.change(ClusterChange::Cluster(cluster));
    })
}

fn dependents(backups: TypedCache<KvBackup>, restores: TypedCache<KvRestore>, triggers: Arc<Triggers>) -> Dependents {
    Arc::new(move |(namespace, cluster): &Key| {
        let is_affected = |backup: &KvBackup| backup.spec.cluster_ref.name == *cluster;
        for backup in backups.store.in_namespace(namespace, is_affected) {
            triggers.backup(ObjectRef::from_obj(&backup));
        }
        let is_affected = |restore: &KvRestore| restore.spec.cluster_ref.name == *cluster && !restore.is_completed();
        for restore in restores.listed_in(namespace, is_affected).unwrap_or_default() {
            triggers.restore(ObjectRef::from_obj(&restore));
        }
    })
}

/// Caches objects that the operator created for KvClusters. A change triggers a reconcile of the owning cluster.
fn managed<K>(api: Api<K>, trim: fn(&mut K), triggers: &Arc<Triggers>, watches: &mut Vec<WatchTask>) -> Arc<PackedCache<K>>
where
    K: Resource<DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let ours = watch::config().labels(&format!("{LABEL_MANAGED_BY}={MANAGER},{LABEL_APPLICATION}={NODE_APPLICATION}"));
    let triggers = triggers.clone();
    PackedCache::open(api, ours, trim, watches, move |cluster| triggers.cluster(reference(&cluster)))
}

/// Keeps only the metadata needed to detect a change and to find the owning cluster.
fn keep_version_only<K: Resource<DynamicType = ()>>(object: &mut PartialObjectMeta<K>) {
    let metadata = &mut object.metadata;
    object.types = None;
    metadata.managed_fields = None;
    metadata.annotations = None;
    metadata.owner_references = None;
    if let Some(labels) = &mut metadata.labels {
        labels.retain(|name, _| name == LABEL_INSTANCE);
    }
}

/// Drops `managedFields` and the last-applied annotation of `kubectl apply`. The operator reads neither.
fn strip_managed_fields<K: Resource>(object: &mut K) {
    let metadata = object.meta_mut();
    metadata.managed_fields = None;
    if let Some(annotations) = &mut metadata.annotations {
        annotations.remove(LAST_APPLIED);
    }
}

/// Drops the pod fields that the operator does not read, which is most of them.
fn trim_pod(pod: &mut Pod) {
    strip_managed_fields(pod);
    if let Some(spec) = &mut pod.spec {
        let volumes = spec.volumes.take().unwrap_or_default();
        let containers = std::mem::take(&mut spec.containers).into_iter();
        let members = containers.filter(|container| container.name == NODE_APPLICATION);
        let trim = |container: Container| Container {
            name: container.name,
            image: container.image,
            ..Container::default()
        };
        *spec = PodSpec {
            containers: members.map(trim).collect(),
            init_containers: spec.init_containers.take().map(|all| all.into_iter().map(trim).collect()),
            volumes: Some(volumes.into_iter().filter(|volume| volume.config_map.is_some()).collect()),
            node_name: spec.node_name.take(),
            ..PodSpec::default()
        };
    }
    if let Some(status) = &mut pod.status {
        let conditions = status.conditions.take().unwrap_or_default();
        let is_used = |condition: &PodCondition| matches!(condition.type_.as_str(), "Ready" | "PodScheduled");
        for container in status.container_statuses.iter_mut().flatten() {
            container.resources = None;
            container.allocated_resources = None;
            container.volume_mounts = None;
        }
        *status = PodStatus {
            pod_ip: status.pod_ip.take(),
            phase: status.phase.take(),
            start_time: status.start_time.take(),
            reason: status.reason.take(),
            message: status.message.take(),
            conditions: Some(conditions.into_iter().filter(is_used).collect()),
            container_statuses: status.container_statuses.take(),
            ..PodStatus::default()
        };
    }
}

/// Keeps the metadata, sizes, classes, sources, phase, and the progress of an expansion or a modification.
fn trim_claim(claim: &mut PersistentVolumeClaim) {
    claim.metadata.managed_fields = None;
    claim.metadata.finalizers = None;
    claim.spec = claim.spec.take().map(|spec| PersistentVolumeClaimSpec {
        resources: spec.resources,
        volume_name: spec.volume_name,
        storage_class_name: spec.storage_class_name,
        volume_attributes_class_name: spec.volume_attributes_class_name,
        data_source_ref: spec.data_source_ref,
        selector: spec.selector,
        ..PersistentVolumeClaimSpec::default()
    });
    claim.status = claim.status.take().map(|status| PersistentVolumeClaimStatus {
        phase: status.phase,
        capacity: status.capacity,
        conditions: status.conditions,
        current_volume_attributes_class_name: status.current_volume_attributes_class_name,
        modify_volume_status: status.modify_volume_status,
        ..PersistentVolumeClaimStatus::default()
    });
}

/// The names of cordoned nodes. The API server filters the watch, so other nodes cost nothing.
///
/// Changes trigger no reconcile, because every cluster is polled. With `watchNamespaces` the operator may not watch nodes, and the cache is
/// empty.
pub struct CordonedNodes(Option<TypedCache<PartialObjectMeta<Node>>>);

impl CordonedNodes {
    pub(super) fn open(client: &Client, scope: &Scope, watches: &mut Vec<WatchTask>) -> Self {
        let config = watch::config().fields("spec.unschedulable=true");
        CordonedNodes((*scope == Scope::All).then(|| open_cache(Api::all(client.clone()), config, trim_node, watches, |_, _| {})))
    }

    pub(super) fn contains(&self, node: &str) -> bool {
        self.0
            .as_ref()
            .is_some_and(|nodes| nodes.store.contains(&(String::new(), node.to_owned())))
    }
}

fn trim_node(node: &mut PartialObjectMeta<Node>) {
    node.metadata = ObjectMeta {
        name: node.metadata.name.take(),
        ..ObjectMeta::default()
    };
}
