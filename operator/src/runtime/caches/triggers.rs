//! Channels that carry change notifications to the controllers: one of object references per kind and scope, and one of [`ClusterChange`]s.
//! A controller deduplicates the references, and reads each object from the cache when it dequeues it.

use std::sync::Arc;

use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use kube::{Resource, runtime::reflector::ObjectRef};
use kvfleet_crds::{KvBackup, KvCluster, KvRestore, Tenant};

use super::scope::Scope;
use crate::runtime::key::Key;

/// One sender per scope.
type Senders<K> = Vec<(Scope, UnboundedSender<ObjectRef<K>>)>;
/// One receiver per scope.
pub type Queues<K> = Vec<UnboundedReceiver<ObjectRef<K>>>;

/// A change that affects all Tenants of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterChange {
    /// The KvCluster or one of its KvRestores was created, changed or deleted.
    Cluster(Key),
    /// One of the cluster's Tenants was deleted.
    TenantDeleted(Key),
}

/// The sending ends of the channels.
pub struct Triggers {
    clusters: Senders<KvCluster>,
    tenants: Senders<Tenant>,
    backups: Senders<KvBackup>,
    restores: Senders<KvRestore>,
    changes: UnboundedSender<ClusterChange>,
}

pub struct TriggerReceivers {
    pub clusters: Queues<KvCluster>,
    pub tenants: Queues<Tenant>,
    pub backups: Queues<KvBackup>,
    pub restores: Queues<KvRestore>,
    pub changes: UnboundedReceiver<ClusterChange>,
}

/// Creates the channels. The receivers are in the order of `scopes`.
pub fn open(scopes: &[Scope]) -> (Arc<Triggers>, TriggerReceivers) {
    let (clusters, cluster_queues) = queues(scopes);
    let (tenants, tenant_queues) = queues(scopes);
    let (backups, backup_queues) = queues(scopes);
    let (restores, restore_queues) = queues(scopes);
    let (changes, change_queue) = mpsc::unbounded();
    let triggers = Triggers {
        clusters,
        tenants,
        backups,
        restores,
        changes,
    };
    let receivers = TriggerReceivers {
        clusters: cluster_queues,
        tenants: tenant_queues,
        backups: backup_queues,
        restores: restore_queues,
        changes: change_queue,
    };
    (Arc::new(triggers), receivers)
}

fn queues<K: Resource<DynamicType = ()>>(scopes: &[Scope]) -> (Senders<K>, Queues<K>) {
    let queue = |scope: &Scope| {
        let (sender, receiver) = mpsc::unbounded();
        ((scope.clone(), sender), receiver)
    };
    scopes.iter().map(queue).unzip()
}

impl Triggers {
    pub fn cluster(&self, cluster: ObjectRef<KvCluster>) {
        send(&self.clusters, cluster);
    }

    pub fn tenant(&self, tenant: ObjectRef<Tenant>) {
        send(&self.tenants, tenant);
    }

    pub fn backup(&self, backup: ObjectRef<KvBackup>) {
        send(&self.backups, backup);
    }

    pub fn restore(&self, restore: ObjectRef<KvRestore>) {
        send(&self.restores, restore);
    }

    pub fn change(&self, change: ClusterChange) {
        // A closed channel means that the controller is shutting down. `send` ignores it for the same reason.
        let _ = self.changes.unbounded_send(change);
    }
}

fn send<K: Resource<DynamicType = ()>>(senders: &Senders<K>, object: ObjectRef<K>) {
    let namespace = object.namespace.as_deref().unwrap_or_default();
    if let Some((_, queue)) = senders.iter().find(|(scope, _)| scope.contains(namespace)) {
        let _ = queue.unbounded_send(object);
    }
}
