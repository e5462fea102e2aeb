//! What all controllers share: the guarded client, the caches, the way to members, and events.
//!
//! In: the configuration and what `run` has opened. Out: [`Context`]. Absent: any decision.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kube::{Client, Resource, runtime::events::EventType};

use super::{
    admin_clients::AdminClients,
    applied::AppliedCache,
    caches::Caches,
    events::{EventData, Recorder},
    lease::guard::LeaseGuard,
    metrics::Metrics,
    secret_changes::SecretChanges,
    terminating::TerminatingNamespaces,
    triggers::Triggers,
    watchdog::Watchdog,
};
use crate::{config::Config, error::Error};

/// How long a pass waits for an event to be written. An event is news; the pass is what keeps the cluster.
const EVENT_TIMEOUT: Duration = Duration::from_secs(2);
/// How often what is kept of objects that are gone is dropped.
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);

pub struct Context {
    /// Stops writing requests while the Lease is not held.
    pub client: Client,
    /// What the operator was told.
    pub config: Config,
    /// What is known of the API server's objects.
    pub caches: Caches,
    /// Where word of changes is sent.
    pub triggers: Arc<Triggers>,
    /// The ways to members.
    pub admins: AdminClients,
    /// What [`super::apply`] knows to be as wanted.
    pub applied: AppliedCache,
    /// Whether every object is looked at.
    pub watchdog: Watchdog,
    /// Whether what was read from Secrets still holds.
    pub secrets: Arc<SecretChanges>,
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

    /// Tells what happened to an object, to those who ask `kubectl describe`. A lost event is logged, and changes nothing.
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
            Ok(Err(error)) => tracing::warn!(reason, error = %crate::error::chain(&error), "an event could not be written"),
            Err(_) => tracing::warn!(reason, timeout = ?EVENT_TIMEOUT, "an event could not be written in time"),
        }
    }

    /// Forgets what is kept of objects that are gone, for as long as it is polled.
    pub async fn prune_loop(self: Arc<Self>) {
        loop {
            tokio::time::sleep(PRUNE_INTERVAL).await;
            self.admins.retain(|cluster| self.caches.cluster(cluster).is_some());
            self.applied.retain_cached(&self.caches);
            self.terminating.prune();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use futures::future::Pending;
    use kube::client::Body;
    use kvfleet_crds::KvCluster;

    use super::*;
    use crate::runtime::{lease::guard::ClockReading, triggers};

    /// An API server that never answers.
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
