//! Exports spans and metrics to an OpenTelemetry collector, as OTLP over HTTP with JSON.
//!
//! One task for each signal drives the OpenTelemetry exporter, which encodes and retries. No request waits for the collector. Nothing in
//! this module runs without `--otlp-endpoint`.

mod histograms;
mod instruments;
mod spans;
mod transport;

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_otlp::{ExporterBuildError, MetricExporter, Protocol, RetryPolicy, SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::{Resource, trace::SpanExporter as _};
use tokio::runtime::Handle;

use histograms::HistogramAppender;
use instruments::Instruments;
pub use spans::{RequestSpan, SpanIds, SpanSender};
use transport::Transport;

use crate::{
    config::OtlpConfig,
    telemetry::metrics::{MetricSources, RequestMetrics},
};

/// The name of the service and of its instrumentation scope.
const SERVICE: &str = "kvnode";
/// No retry of a message starts later than this after its first attempt.
const RETRY_DEADLINE: Duration = Duration::from_secs(15);

/// Starts the export tasks on `runtime`, connects `requests` to them, and returns the queue for spans.
///
/// # Errors
/// Fails if an `OTEL_EXPORTER_OTLP_*` variable requests a feature that this build lacks, such as compression.
pub fn start(
    runtime: &Handle,
    config: &OtlpConfig,
    member: &str,
    requests: &mut RequestMetrics,
    sources: MetricSources,
) -> Result<SpanSender, ExporterBuildError> {
    let resource = Resource::builder_empty()
        .with_service_name(SERVICE)
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
        .with_attribute(KeyValue::new("service.instance.id", member.to_owned()))
        .build();
    let span_exporter = configure(SpanExporter::builder().with_http(), config, "traces");
    let mut span_exporter = span_exporter.with_http_client(Transport::new(config.clone())).build()?;
    span_exporter.set_resource(&resource);

    let client = HistogramAppender::new(Transport::new(config.clone()), sources.member.clone());
    let metric_exporter = configure(MetricExporter::builder().with_http(), config, "metrics");
    let metric_exporter = metric_exporter.with_http_client(client).build()?;

    let instruments = Instruments::new(resource, SERVICE, sources);
    requests.attach_meter(instruments.meter());
    runtime.spawn(instruments.export(metric_exporter));
    let (spans, queue) = spans::queue();
    runtime.spawn(queue.export(span_exporter, SERVICE));
    Ok(spans)
}

fn configure<B: WithExportConfig + WithHttpConfig>(builder: B, config: &OtlpConfig, signal: &str) -> B {
    let retries = RetryPolicy::recommended()
        .with_max_retries(5)
        .with_initial_delay(Duration::from_millis(250))
        .with_max_delay(Duration::from_secs(4));
    builder
        .with_endpoint(format!("{}/v1/{signal}", config.endpoint))
        .with_protocol(Protocol::HttpJson)
        .with_timeout(RETRY_DEADLINE)
        .with_retry_policy(retries)
}
