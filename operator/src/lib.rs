//! The operator of kvfleet: reconciles `KvCluster` and `Tenant`.
//!
//! In: the configuration and the API server's objects. Out: objects, formed groups, placed tenants, honest status. [`cluster`] and
//! [`tenant`] are the two controllers, and [`runtime`] is what both stand on; a [`runtime::lease`] makes one replica the active one.
//! Absent: the data path, which goes on without an operator.

#![allow(missing_docs, reason = "the parts of one program: a name that says it all needs no second word")]

pub mod check;
pub mod cluster;
pub mod config;
pub mod error;
pub mod hash;
pub mod health;
pub mod lift_finalizers;
pub mod logging;
mod http_server;
pub mod runtime;
pub mod tenant;

use std::{net::SocketAddr, sync::Arc, time::Instant};

use hyper::StatusCode;
use tokio::task::JoinSet;

use crate::{
    config::Config,
    health::Readiness,
    runtime::{
        api_client::{self, Purpose},
        caches::{Caches, scope::Scope},
        context::Context,
        lease::{LeaderElector, guard::LeaseGuard},
        metrics::{Metrics, conditions::ConditionsCollector},
        triggers,
        watchdog::Watchdog,
    },
};

const MAX_HEALTH_CONNECTIONS: usize = 64;
/// Few, since each may hold a scrape of some MiB.
const MAX_METRICS_CONNECTIONS: usize = 4;

/// Why the operator ended.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// There is no way to the API server.
    #[error("no client for the API server can be made: run in a pod, or set KUBECONFIG")]
    Client(#[source] Box<kube::Error>),
    /// A port is taken.
    #[error("cannot listen on {address} ({flag}): choose another port")]
    Listen {
        flag: &'static str,
        address: SocketAddr,
        source: std::io::Error,
    },
    /// A controller ended by itself.
    #[error("the watches of the API server ended: start again")]
    WatchesEnded,
}

/// Runs the operator until `shutdown` resolves. A replica that loses the Lease stands by again: a restart would only add the kubelet's
/// back-off to an outage of the API server.
///
/// # Errors
/// [`RunError`]
pub async fn run(config: Config, kubernetes: kube::Config, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
    let (readiness, watchdog, metrics) = (Readiness::default(), Watchdog::default(), Metrics::default());
    let _servers = start_servers(&config, readiness.clone(), watchdog.clone(), metrics.clone()).await?;
    let client = |purpose| api_client::build(kubernetes.clone(), &purpose, &metrics).map_err(|error| RunError::Client(Box::new(error)));
    let mut elector = LeaderElector::new(client(Purpose::Lease(config.lease_duration))?, &config);
    tokio::pin!(shutdown);
    loop {
        let guard = tokio::select! {
            guard = elector.acquire(|| readiness.set()) => guard,
            () = &mut shutdown => return Ok(()),
        };
        tracing::info!(lease = config.lease_name, epoch = guard.epoch(), "active");
        let term = Box::pin(run_term(client(Purpose::Term(guard.clone()))?, &config, &guard, &watchdog, &metrics));
        let outcome = tokio::select! {
            biased;
            () = &mut shutdown => Some(Ok(())),
            error = elector.renew_loop(&guard) => {
                tracing::warn!(lease = config.lease_name, %error, "no longer active");
                None
            }
            () = term => Some(Err(RunError::WatchesEnded)),
        };
        guard.end();
        watchdog.stand_by();
        metrics.stand_by();
        if let Some(result) = outcome {
            elector.release().await;
            return result;
        }
    }
}

/// One term as the active replica. It begins with empty caches: another replica may have acted since the last.
async fn run_term(client: kube::Client, config: &Config, guard: &LeaseGuard, watchdog: &Watchdog, metrics: &Metrics) {
    watchdog.activate(Instant::now());
    let scopes = Scope::from_namespaces(&config.watch_namespaces);
    let (triggers, receivers) = triggers::open(&scopes);
    let (caches, watches) = Caches::open(&client, scopes, &triggers);
    let clusters = caches.cluster_caches().into_iter().map(|cache| cache.store);
    metrics.add_collector(Box::new(ConditionsCollector(clusters.collect())));
    let context = Context::new(
        client,
        config.clone(),
        caches,
        triggers,
        watchdog.clone(),
        metrics.clone(),
        guard.clone(),
    );
    let context = Arc::new(context);
    // A task each, so that what wakes one does not poll the others. All end when the set is dropped.
    let mut tasks = JoinSet::new();
    tasks.spawn(watches.run());
    tasks.spawn(cluster::run(context.clone(), receivers.clusters));
    tasks.spawn(tenant::run(context.clone(), receivers.tenants, receivers.changes));
    tasks.spawn(context.clone().prune_loop());
    tasks.spawn(async move { context.watchdog.run().await });
    tasks.join_next().await;
}

/// They answer until the set is dropped.
async fn start_servers(config: &Config, readiness: Readiness, watchdog: Watchdog, metrics: Metrics) -> Result<JoinSet<()>, RunError> {
    let (mut servers, lease, reporter) = (JoinSet::new(), config.lease_name.clone(), watchdog.clone());
    let probe = move |path: &str| health::handle(path, &readiness, &watchdog);
    let scrape = move |path: &str| match path {
        "/metrics" => (StatusCode::OK, metrics.scrape(&reporter.report(Instant::now()), &lease)),
        _ => (StatusCode::NOT_FOUND, "there is /metrics here\n".to_owned()),
    };
    let listener = listen("--health-listen", config.health_listen).await?;
    servers.spawn(http_server::serve(listener, MAX_HEALTH_CONNECTIONS, probe));
    let listener = listen("--metrics-listen", config.metrics_listen).await?;
    servers.spawn(http_server::serve(listener, MAX_METRICS_CONNECTIONS, scrape));
    Ok(servers)
}

async fn listen(flag: &'static str, address: SocketAddr) -> Result<tokio::net::TcpListener, RunError> {
    http_server::listen(address)
        .await
        .map_err(|source| RunError::Listen { flag, address, source })
}
