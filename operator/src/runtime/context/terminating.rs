//! Tracks namespaces that are being deleted. Nothing can be created in them, not even an event, and their objects are about to be removed.
//!
//! They are detected from the API server's rejections, because an operator with `watchNamespaces` may not watch namespaces.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Resource, ResourceExt};

use crate::runtime::{caches::Caches, locked::Locked};

/// Time for which reconciles are paused after the first rejection. Objects that still exist afterwards are reconciled again, and retried at
/// this interval.
pub const PAUSE: Duration = Duration::from_secs(15);
/// A namespace that takes longer to terminate is detected again.
const ENTRY_TTL: Duration = Duration::from_secs(600);

#[derive(Default)]
pub struct TerminatingNamespaces {
    namespaces: Locked<HashMap<String, Rejection>>,
}

struct Rejection {
    at: Instant,
    /// The creation time of the namespace's newest object. A later object belongs to a new namespace with the same name.
    newest: Option<Time>,
}

impl TerminatingNamespaces {
    /// Records that the API server reported this object's namespace as terminating.
    pub fn record(&self, object: &impl Resource, caches: &Caches, at: Instant) {
        if self.contains(object) {
            return;
        }
        let namespace = object.namespace().unwrap_or_default();
        let clusters = caches.clusters(&namespace).into_iter().map(|cluster| cluster.creation_timestamp());
        let tenants = caches.tenants_in(&namespace).map(|tenant| tenant.creation_timestamp());
        let newest = clusters.chain(tenants).fold(object.creation_timestamp(), Ord::max);
        tracing::info!(namespace, "the namespace is being deleted: no objects can be created in it");
        self.namespaces.lock().insert(namespace, Rejection { at, newest });
    }

    pub fn contains(&self, object: &impl Resource) -> bool {
        self.since(object).is_some()
    }

    /// Returns the time until an object is reconciled again. An object that is being deleted is not paused, because the namespace waits for
    /// its finalizer.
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
