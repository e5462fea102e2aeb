//! The [`Context`] shared by all controllers: the Lease-guarded client, caches, admin clients and event recorder.

pub mod events;
pub mod retained;
pub mod signed_tenants;
pub mod terminating;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use kube::{Client, Resource, runtime::events::EventType};
use kvfleet_api::access::{Holder, TenantAccess};
use kvfleet_crds::KvCluster;

use self::{
    events::{EventData, Recorder},
    retained::RetainedReports,
    signed_tenants::SignedTenants,
    terminating::TerminatingNamespaces,
};
use super::{
    admin_clients::AdminClients,
    caches::{Caches, secret_changes::SecretChanges, triggers::Triggers},
    issuers::{IssuerCache, Source, Subscribers},
    key::{Key, key, reference},
    lease::guard::LeaseGuard,
    locked::Locked,
    metrics::Metrics,
    watchdog::Watchdog,
};
use crate::{config::Config, error::Error};

/// Short, because events are informational and must not hold up the reconcile.
const EVENT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval at which the state of deleted objects is dropped.
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);

pub struct Context {
    /// Rejects writes while the Lease is not held.
    pub client: Client,
    pub config: Config,
    pub caches: Caches,
    pub triggers: Arc<Triggers>,
    pub admins: AdminClients,
    /// The objects that [`super::apply`] knows to be up to date.
    pub applied: AppliedCache,
    pub watchdog: Watchdog,
    /// Tracks whether data read from Secrets is still current.
    pub secrets: Arc<SecretChanges>,
    pub issuers: IssuerCache,
    /// The clusters on which a Tenant has had a ServiceAccount or OIDC grant in this term.
    pub externally_granted: Locked<BTreeSet<Key>>,
    /// The clusters on which the Tenant controller has seen a move that status does not list.
    pub unlisted_moves: Locked<BTreeSet<Key>>,
    pub retained: RetainedReports,
    pub signed_tenants: SignedTenants,
    pub metrics: Metrics,
    pub terminating: TerminatingNamespaces,
    recorder: Recorder,
}

impl Context {
    pub fn new(
        client: Client,
        config: Config,
        caches: Caches,
        triggers: Arc<Triggers>,
        watchdog: Watchdog,
        metrics: Metrics,
        guard: LeaseGuard,
    ) -> Self {
        let secrets = Arc::<SecretChanges>::default();
        Context {
            recorder: Recorder::new(client.clone(), config.pod_name.clone()),
            admins: AdminClients::new(client.clone(), guard, secrets.clone()),
            secrets,
            issuers: IssuerCache::default(),
            externally_granted: Locked::default(),
            unlisted_moves: Locked::default(),
            retained: RetainedReports::default(),
            signed_tenants: SignedTenants::default(),
            applied: AppliedCache::default(),
            terminating: TerminatingNamespaces::default(),
            client,
            config,
            caches,
            triggers,
            watchdog,
            metrics,
        }
    }

    /// Publishes a Kubernetes event for an object. A failure is logged and otherwise ignored.
    pub async fn event<K>(&self, object: &K, type_: EventType, reason: &str, action: &str, note: String)
    where
        K: Resource<DynamicType = ()>,
    {
        if self.terminating.contains(object) {
            return;
        }
        let event = EventData {
            regarding: object.object_ref(&()),
            type_,
            reason: reason.to_owned(),
            action: action.to_owned(),
            note,
        };
        let written = tokio::time::timeout(EVENT_TIMEOUT, self.recorder.publish(event)).await;
        match written.map(|written| written.map_err(Error::kubernetes("write an event"))) {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.is_namespace_terminating() => self.terminating.record(object, &self.caches, Instant::now()),
            Ok(Err(error)) => tracing::warn!(reason, error = %crate::error::chain(&error), "cannot write an event"),
            Err(_) => tracing::warn!(reason, timeout = ?EVENT_TIMEOUT, "timed out writing an event"),
        }
    }

    /// Records that a cluster's members need new issuer keys promptly, if one of these grants is for an external token.
    pub fn note_grants(&self, cluster: &KvCluster, access: &TenantAccess) {
        if access
            .grants
            .iter()
            .any(|grant| grant.holder != Holder::Token && !grant.holder.is_password())
        {
            self.externally_granted.lock().insert(key(cluster));
        }
    }

    /// Reports a departure in a shard's log. The KvCluster controller adopts it, and does not look for moves without a cause.
    pub fn note_departure(&self, cluster: &KvCluster) {
        if cluster.status.as_ref().is_none_or(|status| status.moves.is_empty()) && self.unlisted_moves.lock().insert(key(cluster)) {
            self.triggers.cluster(reference(&key(cluster)));
        }
    }

    /// Periodically drops the state of deleted objects. Never returns.
    pub async fn prune_loop(self: Arc<Self>) {
        loop {
            tokio::time::sleep(PRUNE_INTERVAL).await;
            self.admins.retain(|cluster| self.caches.cluster(cluster).is_some());
            self.applied.retain_cached(&self.caches);
            self.signed_tenants.retain(|cluster| self.caches.cluster(cluster).is_some());
            self.externally_granted
                .lock()
                .retain(|cluster| self.caches.cluster(cluster).is_some());
            self.unlisted_moves.lock().retain(|cluster| self.caches.cluster(cluster).is_some());
            self.retained.prune(|cluster| self.caches.cluster(cluster)?.metadata.uid.clone());
            self.terminating.prune();
        }
    }

    /// Keeps the keys of token issuers current. Never returns.
    pub async fn issuer_loop(self: Arc<Self>) {
        self.issuers.run(&self.client, &self.config.oidc_allowed_hosts, &*self).await;
    }
}

impl Subscribers for Context {
    fn uses(&self, cluster: &Key, source: &Source) -> bool {
        self.caches.cluster(cluster).is_some_and(|cluster| {
            let mut listed = cluster.spec.auth.issuers.iter().filter_map(Source::of);
            *source == Source::Kubernetes || listed.any(|listed| listed == *source)
        })
    }

    /// The keys are part of the members' Secret, so its last check no longer holds.
    fn notify(&self, cluster: &Key) {
        self.secrets.record_change(cluster);
        self.triggers.cluster(reference(cluster));
    }
}

/// The hash of the desired state and the resource version of each up-to-date object.
/// With them, [`crate::runtime::apply`] neither reads nor writes an unchanged object again.
#[derive(Debug, Default)]
pub struct AppliedCache {
    entries: Locked<HashMap<ObjectId, AppliedEntry>>,
}

/// An object's kind, namespace and name.
pub type ObjectId = (String, String, String);

#[derive(Debug)]
struct AppliedEntry {
    hash: String,
    version: String,
}

impl AppliedCache {
    /// Whether this resource version is known to match the desired state with this hash.
    pub fn is_current(&self, key: &ObjectId, hash: &str, version: Option<&str>) -> bool {
        let entries = self.entries.lock();
        entries
            .get(key)
            .is_some_and(|entry| entry.hash == hash && Some(entry.version.as_str()) == version)
    }

    /// Records that the object matches `hash`. Kinds that are not cached are skipped, because there is no version to compare with later.
    pub fn record(&self, key: ObjectId, hash: String, version: Option<String>) {
        if !Caches::is_cached_kind(&key.0) {
            return;
        }
        let Some(version) = version else { return };
        let mut entries = self.entries.lock();
        entries.insert(key, AppliedEntry { hash, version });
    }

    /// Drops the entries of deleted objects.
    pub fn retain_cached(&self, caches: &Caches) {
        let mut entries = self.entries.lock();
        entries.retain(|(kind, namespace, name), _| caches.version(kind, &(namespace.clone(), name.clone())).is_some());
    }
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use futures::future::Pending;
    use kube::client::Body;

    use super::*;
    use crate::runtime::{caches::triggers, lease::guard::ClockReading};

    /// An API server that never responds.
    struct HangingServer;

    impl tower::Service<hyper::Request<Body>> for HangingServer {
        type Response = hyper::Response<Body>;
        type Error = std::io::Error;
        type Future = Pending<Result<Self::Response, Self::Error>>;

        fn poll_ready(&mut self, _: &mut std::task::Context<'_>) -> Poll<Result<(), Self::Error>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: hyper::Request<Body>) -> Self::Future {
            futures::future::pending()
        }
    }

    #[tokio::test]
    async fn event_write_times_out() {
        let client = Client::new(HangingServer, "default");
        let (triggers, _receivers) = triggers::open(&[]);
        let (caches, _watches) = Caches::open(&client, Vec::new(), &triggers);
        let config = crate::cluster::fixtures::config();
        let guard = LeaseGuard::new(config.lease_duration, ClockReading::now());
        let context = Context::new(client, config, caches, triggers, Watchdog::default(), Metrics::default(), guard);
        let cluster = KvCluster::new(
            "prod",
            serde_json::from_value(serde_json::json!({ "storage": { "size": "1Gi" } })).unwrap(),
        );
        let event = context.event(&cluster, EventType::Normal, "PrimaryChanged", "Follow", "a leads".to_owned());
        tokio::time::timeout(EVENT_TIMEOUT * 2, event).await.unwrap();
    }
}
