//! What the process has before it is a member, and keeps in every state: its configuration, its sockets, its health and its metrics.

use std::sync::Arc;

use kvfleet_identity::ClusterId;
use prometheus_client::registry::Registry;
use tokio::runtime::Handle;

use super::{error::LifecycleError, plain_ports, ports::Ports};
use crate::{
    config::Config,
    net::tls::TlsDirectory,
    peer::{Transport, TransportError, TransportSettings},
    runtime::descriptors,
    telemetry::{
        health::{self, Health},
        metrics::{self, MemberMetrics, MetricSources, RequestMetrics},
        otlp::{self, SpanSender},
    },
};

/// A process that has its sockets. Health and metrics port answer from here on.
pub(super) struct Process {
    pub(super) config: Config,
    pub(super) health: Health,
    pub(super) member_metrics: MemberMetrics,
    pub(super) requests: RequestMetrics,
    pub(super) registry: Arc<Registry>,
    /// To the collector, if there is one.
    pub(super) spans: Option<SpanSender>,
    /// Where the data port is served.
    pub(super) tenant_runtime: Handle,
    pub(super) ports: Ports,
}

impl Process {
    pub(super) async fn start(config: Config, tenant_runtime: Handle) -> Result<Process, LifecycleError> {
        let budget = descriptors::raise_limit()?;
        let ports = Ports::bind(&config.addresses, budget).await?;
        let (health, member_metrics, mut requests) = (Health::default(), MemberMetrics::default(), RequestMetrics::default());
        let registry = Arc::new(metrics::registry(&requests, ports.limiters(), &member_metrics));
        plain_ports::serve(&ports.health, health::router(health.clone()))?;
        plain_ports::serve(&ports.metrics, metrics::router(Arc::clone(&registry)))?;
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
            tenant_runtime,
            ports,
        })
    }

    /// The way to the other members, for the member with this id; a member alone has no peer port.
    pub(super) async fn transport(&self, cluster: ClusterId, id: u64, tls: &TlsDirectory) -> Result<Transport, TransportError> {
        let settings = TransportSettings {
            cluster,
            shard: self.config.shard,
            id,
            name: self.config.name.clone(),
            compress_above: self.config.compress_above,
            levels: self.config.levels.into(),
        };
        match &self.config.addresses.peer {
            Some(peer) => Transport::start(settings, &peer.listen, tls.clone()).await,
            None => Ok(Transport::standalone(settings)),
        }
    }
}
