//! Word of what has changed, on its way to the controllers.
//!
//! In: names of objects that are to be looked at, and what concerns all Tenants of a cluster. Out: a queue of names for each kind and
//! scope, and one of [`ClusterChange`]s. Absent: the objects: a controller keeps one of each name, and looks it up when its turn comes.

use std::sync::Arc;

use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use kube::{Resource, runtime::reflector::ObjectRef};
use kvfleet_crds::{KvCluster, Tenant};

use super::{caches::scope::Scope, key::Key};

/// The names of one kind, by scope.
type Senders<K> = Vec<(Scope, UnboundedSender<ObjectRef<K>>)>;
/// A queue of names for each scope.
pub type Queues<K> = Vec<UnboundedReceiver<ObjectRef<K>>>;

/// What concerns all Tenants of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterChange {
    /// The KvCluster has come, changed or gone.
    Cluster(Key),
    /// One of its Tenants has gone.
    TenantDeleted(Key),
}

/// Where word is sent.
pub struct Triggers {
    clusters: Senders<KvCluster>,
    tenants: Senders<Tenant>,
    changes: UnboundedSender<ClusterChange>,
}

/// Where it arrives.
pub struct TriggerReceivers {
    /// KvClusters to be looked at.
    pub clusters: Queues<KvCluster>,
    /// Tenants to be looked at.
    pub tenants: Queues<Tenant>,
    /// What concerns all Tenants of a cluster.
    pub changes: UnboundedReceiver<ClusterChange>,
}

/// Both ends, with the queues in the order of the scopes.
pub fn open(scopes: &[Scope]) -> (Arc<Triggers>, TriggerReceivers) {
    let (clusters, cluster_queues) = queues(scopes);
    let (tenants, tenant_queues) = queues(scopes);
    let (changes, change_queue) = mpsc::unbounded();
    let triggers = Triggers {
        clusters,
        tenants,
        changes,
    };
    let receivers = TriggerReceivers {
        clusters: cluster_queues,
        tenants: tenant_queues,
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

    /// Tells what concerns all Tenants of a cluster.
    pub fn change(&self, change: ClusterChange) {
        // A closed queue says that the controller is ending, here and below.
        let _ = self.changes.unbounded_send(change);
    }
}

fn send<K: Resource<DynamicType = ()>>(senders: &Senders<K>, object: ObjectRef<K>) {
    let namespace = object.namespace.as_deref().unwrap_or_default();
    if let Some((_, queue)) = senders.iter().find(|(scope, _)| scope.contains(namespace)) {
        let _ = queue.unbounded_send(object);
    }
}
