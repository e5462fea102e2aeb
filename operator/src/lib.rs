//! The kvfleet operator, which reconciles the custom resources of `kvfleet.dev`.
//!
//! [`cluster`], [`tenant`], [`backup`] and [`restore`] are controllers, and [`runtime`] is their shared infrastructure. A
//! [`runtime::lease`] elects the active replica. The operator is not on the data path: members keep serving without it.

#![allow(missing_docs, reason = "internal to one binary: a self-explanatory name needs no comment")]

pub mod backup;
pub mod check;
pub mod cluster;
pub mod config;
pub mod error;
mod expiry;
mod floor;
pub mod hash;
pub mod health;
mod http_server;
pub mod kvbackup;
pub mod lift_finalizers;
pub mod logging;
pub mod relay;
pub mod restore;
pub mod runtime;
pub mod tenant;

use std::{net::SocketAddr, sync::Arc, time::Instant};

use http_body_util::Either::{Left, Right};
use hyper::StatusCode;
use tokio::task::JoinSet;

use crate::{
    config::Config,
    health::Readiness,
    runtime::{
        api_client::{self, Purpose},
        caches::{Caches, scope::Scope, triggers},
        context::Context,
        lease::{LeaderElector, guard::LeaseGuard},
        metrics::{ConditionsCollector, Metrics},
        watchdog::Watchdog,
    },
};

const MAX_HEALTH_CONNECTIONS: usize = 64;
/// Low, because each connection may hold a scrape of several MiB.
const MAX_METRICS_CONNECTIONS: usize = 4;

/// An error that stops the operator.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("cannot create a client for the API server: run in a pod, or set KUBECONFIG")]
    Client(#[source] Box<kube::Error>),
    #[error("cannot listen on {address} ({flag}): choose another port")]
    Listen {
        flag: &'static str,
        address: SocketAddr,
        source: std::io::Error,
    },
    /// A controller stopped unexpectedly.
    #[error("the API server watches ended: restart the operator")]
    WatchesEnded,
}

/// Runs the operator until `shutdown` resolves. A replica that loses the Lease returns to standby instead of exiting, because a restart
/// would only add the kubelet's backoff to an API server outage.
pub async fn run(config: Config, kubernetes: kube::Config, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
    let readiness = Readiness::default();
    let watchdog = Watchdog::default();
    let metrics = Metrics::default();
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
        let term = Box::pin(run_term(
            client(Purpose::Term(guard.clone()))?,
            &config,
            &guard,
            &watchdog,
            &metrics,
        ));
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

/// Runs one term as the active replica. It starts with empty caches, because another replica may have acted since the previous term.
async fn run_term(client: kube::Client, config: &Config, guard: &LeaseGuard, watchdog: &Watchdog, metrics: &Metrics) {
    watchdog.activate(Instant::now());
    let scopes = Scope::from_namespaces(&config.watch_namespaces);
    let (triggers, receivers) = triggers::open(&scopes);
    let (caches, watches) = Caches::open(&client, scopes, &triggers);
    metrics.add_collector(ConditionsCollector::new(
        "kvfleet_cluster_condition",
        caches.cluster_caches(),
        |cluster| Some(cluster.status.as_ref()?.conditions.as_slice()),
    ));
    metrics.add_collector(ConditionsCollector::new(
        "kvfleet_backup_condition",
        caches.backup_caches(),
        |backup| Some(backup.status.as_ref()?.conditions.as_slice()),
    ));
    metrics.add_collector(ConditionsCollector::new(
        "kvfleet_restore_condition",
        caches.restore_caches(),
        |restore| Some(restore.status.as_ref()?.conditions.as_slice()),
    ));
    metrics.add_collector(Box::new(cluster::moves::MovesCollector(caches.cluster_caches())));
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
    // Separate tasks, so that waking one does not poll the others. Dropping the set aborts them all.
    let mut tasks = JoinSet::new();
    tasks.spawn(watches.run());
    tasks.spawn(cluster::run(context.clone(), receivers.clusters, &kvbackup::mover::Mover));
    tasks.spawn(tenant::run(context.clone(), receivers.tenants, receivers.changes));
    tasks.spawn(backup::run(context.clone(), receivers.backups));
    tasks.spawn(restore::run(context.clone(), receivers.restores));
    tasks.spawn(context.clone().prune_loop());
    tasks.spawn(context.clone().issuer_loop());
    tasks.spawn(runtime::key_delivery::run(context.clone()));
    tasks.spawn(async move { context.watchdog.run().await });
    tasks.join_next().await;
}

/// Serves the health and metrics ports until the returned set is dropped.
async fn start_servers(config: &Config, readiness: Readiness, watchdog: Watchdog, metrics: Metrics) -> Result<JoinSet<()>, RunError> {
    let mut servers = JoinSet::new();
    let lease = config.lease_name.clone();
    let reporter = watchdog.clone();
    let probe = move |path: &str| health::handle(path, &readiness, &watchdog);
    let scrape = move |path: &str| match path {
        "/metrics" => (StatusCode::OK, Left(metrics.scrape(&reporter.report(Instant::now()), &lease))),
        _ => (StatusCode::NOT_FOUND, Right("this port serves /metrics\n".to_owned())),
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
