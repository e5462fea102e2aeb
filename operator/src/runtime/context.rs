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
    applied::Applied,
    caches::Caches,
    events::{Happened, Recorder},
    lease::guard::LeaseGuard,
    metrics::Metrics,
    secret_changes::SecretChanges,
    terminating::Terminating,
    triggers::Triggers,
    watchdog::Watchdog,
};
use crate::{config::Config, error::Error};

/// How long a pass waits for an event to be written. An event is news; the pass is what keeps the cluster.
const EVENT: Duration = Duration::from_secs(2);
/// How often what is kept of objects that are gone is dropped.
const TIDY: Duration = Duration::from_secs(60);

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
    pub applied: Applied,
    /// Whether every object is looked at.
    pub watchdog: Watchdog,
    /// Whether what was read from Secrets still holds.
    pub secrets: Arc<SecretChanges>,
    pub metrics: Metrics,
    pub terminating: Terminating,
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
            applied: Applied::default(),
            terminating: Terminating::default(),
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
        if self.terminating.holds(object) {
            return;
        }
        let happened = Happened {
            regarding: object.object_ref(&()),
            type_,
            reason: reason.to_owned(),
            action: action.to_owned(),
            note,
        };
        let written = tokio::time::timeout(EVENT, self.recorder.publish(happened)).await;
        match written.map(|written| written.map_err(Error::kubernetes("write an event"))) {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.is_namespace_terminating() => self.terminating.note(object, &self.caches, Instant::now()),
            Ok(Err(error)) => tracing::warn!(reason, error = %crate::error::chain(&error), "an event could not be written"),
            Err(_) => tracing::warn!(reason, timeout = ?EVENT, "an event could not be written in time"),
        }
    }

    /// Forgets what is kept of objects that are gone, for as long as it is polled.
    pub async fn tidy(self: Arc<Self>) {
        loop {
            tokio::time::sleep(TIDY).await;
            self.admins.retain(|cluster| self.caches.cluster(cluster).is_some());
            self.applied.retain_cached(&self.caches);
            self.terminating.tidy();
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
    use crate::runtime::{lease::guard::Moment, triggers};

    /// An API server that never answers.
    struct Hangs;

    impl tower::Service<hyper::Request<Body>> for Hangs {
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
    async fn an_event_that_is_never_written_holds_up_no_pass_for_long() {
        let client = Client::new(Hangs, "default");
        let (triggers, _triggered) = triggers::open(&[]);
        let (caches, _watches) = Caches::open(&client, Vec::new(), &triggers);
        let config = crate::cluster::fixtures::config();
        let guard = LeaseGuard::new(config.lease_duration, Moment::now());
        let context = Context::new(client, config, caches, triggers, Watchdog::default(), Metrics::default(), guard);
        let cluster = KvCluster::new(
            "prod",
            serde_json::from_value(serde_json::json!({ "storage": { "size": "1Gi" } })).unwrap(),
        );
        let event = context.event(&cluster, EventType::Normal, "PrimaryChanged", "Follow", "a leads".to_owned());
        tokio::time::timeout(EVENT * 2, event).await.unwrap();
    }
}
