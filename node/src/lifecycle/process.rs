//! Process-wide state that outlives every lifecycle state: configuration, sockets, health and metrics.

use std::sync::Arc;

use axum::{Router, response::Response};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use kvfleet_api::activity::METRICS_PATH;
use kvfleet_identity::ClusterId;
use kvfleet_node_core::{
    activity::routes::{ActivityEndpoint, TenantNames},
    config::Config,
    http,
    net::tls::TlsDirectory,
    peer::{Transport, TransportError, TransportSettings},
    runtime::descriptors,
    telemetry::{
        health::{self, Health},
        metrics::{self, MemberMetrics, MetricSources, RequestMetrics},
        otlp::{self, SpanSender},
    },
};
use prometheus_client::registry::Registry;
use tokio::runtime::Handle;

use super::{
    error::LifecycleError,
    ports::{Port, PortError, Ports},
};

/// A process with bound sockets, which already serves the health and metrics ports.
pub(super) struct Process {
    pub(super) config: Config,
    pub(super) health: Health,
    pub(super) member_metrics: MemberMetrics,
    pub(super) requests: RequestMetrics,
    pub(super) registry: Arc<Registry>,
    pub(super) activity: ActivityEndpoint,
    /// Span exporter, if a collector is configured.
    pub(super) spans: Option<SpanSender>,
    /// The runtime that serves the data port.
    pub(super) tenant_runtime: Handle,
    pub(super) ports: Ports,
}

impl Process {
    pub(super) async fn start(config: Config, tenant_runtime: Handle) -> Result<Process, LifecycleError> {
        let budget = descriptors::raise_limit()?;
        let ports = Ports::bind(&config.addresses, budget).await?;
        let health = Health::default();
        let member_metrics = MemberMetrics::default();
        let mut requests = RequestMetrics::with_tenants(config.tenant_metrics);
        let registry = Arc::new(metrics::registry(&requests, ports.limiters(), &member_metrics));
        serve_plain(&ports.health, health::router(health.clone()))?;

        // Anyone may read the metrics port, so its report names tenants only if its metrics do.
        let activity = ActivityEndpoint::default();
        let names = if config.tenant_metrics > 0 {
            TenantNames::Shown
        } else {
            TenantNames::Hidden
        };
        let report = Router::new().route(METRICS_PATH, activity.route(names));
        serve_plain(&ports.metrics, metrics::router(Arc::clone(&registry), report))?;

        let spans = config.otlp.as_ref().and_then(|collector| {
            let sources = MetricSources {
                ports: ports.limiters(),
                member: member_metrics.clone(),
            };
            otlp::start(&tenant_runtime, collector, &config.name, &mut requests, sources)
                .inspect_err(|error| tracing::warn!(%error, "cannot export telemetry: remove the OTEL_EXPORTER_OTLP_* variables"))
                .ok()
        });
        Ok(Process {
            spans,
            config,
            health,
            member_metrics,
            requests,
            registry,
            activity,
            tenant_runtime,
            ports,
        })
    }

    /// Starts the peer transport for member `id`. A single member gets a transport without a peer port.
    pub(super) async fn transport(&self, cluster: ClusterId, id: u64, tls: &TlsDirectory) -> Result<Transport, TransportError> {
        let settings = TransportSettings {
            cluster,
            shard: self.config.shard,
            id,
            name: self.config.name.clone(),
            compress_above: self.config.compress_above,
            levels: self.config.levels.into(),
            election_timeout: self.config.raft.election_timeout,
        };
        match &self.config.addresses.peer {
            Some(peer) => Transport::start(settings, &peer.listen, tls.clone()).await,
            None => Ok(Transport::standalone(settings)),
        }
    }
}

/// Serves `router` over plain HTTP until the process exits.
fn serve_plain(port: &Port, router: Router) -> Result<(), PortError> {
    let service = TowerToHyperService::new(router);
    let server = http::serve(port.listen()?, Arc::clone(&port.limiter), move |request| {
        let response = service.call(request);
        async move {
            let Ok(response): Result<Response, _> = response.await;
            response
        }
    });
    tokio::spawn(async move {
        // Dropping the server would stop it.
        let _server = server;
        std::future::pending::<()>().await;
    });
    Ok(())
}
