//! Namespaces that are being deleted: nothing can be made there, not even an event, and their objects are about to go.
//!
//! In: refusals of the API server. Out: whether an object is in such a namespace. Absent: a watch of namespaces, to which an operator with
//! `watchNamespaces` has no right.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Resource, ResourceExt};

use super::{caches::Caches, locked::Locked};

/// How long objects are left alone after the first refusal. Those that outlast it are followed again, and retried at this pace.
pub const PAUSE: Duration = Duration::from_secs(15);
/// A namespace that takes longer is found out again.
const ENTRY_TTL: Duration = Duration::from_secs(600);

#[derive(Default)]
pub struct TerminatingNamespaces {
    namespaces: Locked<HashMap<String, Rejection>>,
}

struct Rejection {
    at: Instant,
    /// When its newest object was made. A later one is in a new namespace of the same name.
    newest: Option<Time>,
}

impl TerminatingNamespaces {
    /// The API server has said that the namespace of this object is being deleted.
    pub fn record(&self, object: &impl Resource, caches: &Caches, at: Instant) {
        if self.contains(object) {
            return;
        }
        let namespace = object.namespace().unwrap_or_default();
        let clusters = caches.clusters(&namespace).into_iter().map(|cluster| cluster.creation_timestamp());
        let tenants = caches.tenants_in(&namespace).into_iter().map(|tenant| tenant.creation_timestamp());
        let newest = clusters.chain(tenants).fold(object.creation_timestamp(), Ord::max);
        tracing::info!(namespace, "is being deleted: nothing can be made there any more");
        self.namespaces.lock().insert(namespace, Rejection { at, newest });
    }

    pub fn contains(&self, object: &impl Resource) -> bool {
        self.since(object).is_some()
    }

    /// How much longer an object is left alone. One that is deleted is not: the namespace waits for its finalizer.
    pub fn remaining_pause(&self, object: &impl Resource, now: Instant) -> Option<Duration> {
        let since = self.since(object).filter(|_| object.meta().deletion_timestamp.is_none())?;
        (since + PAUSE).checked_duration_since(now)
    }

    pub fn prune(&self) {
        self.namespaces.lock().retain(|_, rejection| rejection.at.elapsed() < ENTRY_TTL);
    }

    fn since(&self, object: &impl Resource) -> Option<Instant> {
        let namespaces = self.namespaces.lock();
        let rejection = namespaces.get(object.meta().namespace.as_ref()?)?;
        (object.creation_timestamp() <= rejection.newest).then_some(rejection.at)
    }
}
