//! Requests of the data port, by route, method and outcome.

use std::{sync::Arc, time::Duration};

use kvfleet_api::Code;
use opentelemetry::{KeyValue, metrics as otel};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::Family,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

use crate::logging::LogSampler;

const REQUESTS_HELP: &str = "Requests answered on the data port";
const DURATION_HELP: &str = "Time from a request's head to its answer's head on the data port";

/// One answered request.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// The route as a template (`/keys/{key}`), never the path that was asked for.
    pub route: &'static str,
    /// The method; anything that HTTP does not define goes as `OTHER`.
    pub method: &'static str,
    /// The status of the answer.
    pub status: u16,
    /// The code of the problem, none for an answer below 400.
    pub code: Option<Code>,
    /// From the request's head to the answer's head.
    pub elapsed: Duration,
}

/// Counts requests. A clone counts into the same figures; recording allocates only the first time that a combination is seen.
#[derive(Clone, Debug)]
pub struct RequestMetrics {
    total: Family<CountLabels, Counter>,
    latency: Family<LatencyLabels, Histogram, fn() -> Histogram>,
    /// In the order of [`Code::ALL`].
    log_samplers: Arc<[LogSampler]>,
    otlp: Option<OtlpInstruments>,
}

/// The same two metrics in the OpenTelemetry SDK, which cannot observe a histogram that is kept elsewhere.
#[derive(Clone, Debug)]
struct OtlpInstruments {
    total: otel::Counter<u64>,
    latency: otel::Histogram<f64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CountLabels {
    route: &'static str,
    method: &'static str,
    status: u16,
    code: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LatencyLabels {
    route: &'static str,
    method: &'static str,
}

impl Default for RequestMetrics {
    /// Counters that stand at zero.
    fn default() -> Self {
        RequestMetrics {
            total: Family::default(),
            latency: Family::new_with_constructor(latency_histogram),
            log_samplers: Code::ALL.iter().map(|_| LogSampler::new()).collect(),
            otlp: None,
        }
    }
}

impl RequestMetrics {
    /// Counts one request.
    pub fn observe(&self, observation: Observation) {
        let Observation { route, method, .. } = observation;
        let labels = CountLabels {
            route,
            method,
            status: observation.status,
            code: observation.code.map_or("", Code::as_str),
        };
        self.total.get_or_create(&labels).inc();
        let elapsed = observation.elapsed.as_secs_f64();
        self.latency.get_or_create(&LatencyLabels { route, method }).observe(elapsed);
        if let Some(otlp) = &self.otlp {
            let (route, method) = (KeyValue::new("route", route), KeyValue::new("method", method));
            otlp.latency.record(elapsed, &[route.clone(), method.clone()]);
            let status = KeyValue::new("status", labels.status.to_string());
            otlp.total.add(1, &[route, method, status, KeyValue::new("code", labels.code)]);
        }
    }

    /// Makes this value and its later clones record each request in `meter` too.
    pub fn attach_meter(&mut self, meter: &otel::Meter) {
        let total = meter.u64_counter("kvfleet_http_requests").with_description(REQUESTS_HELP);
        let latency = meter
            .f64_histogram("kvfleet_http_request_duration_seconds")
            .with_description(DURATION_HELP);
        self.otlp = Some(OtlpInstruments {
            total: total.build(),
            latency: latency.with_boundaries(latency_buckets().collect()).build(),
        });
    }

    /// Whether a failure with this code is to be logged, and how many were not since the last that was. All of them are counted; but a client
    /// without a token can cause as many as it likes, and a line of the log costs more than a refusal.
    pub fn sample_log(&self, code: Code) -> Option<u64> {
        // The enumeration's order is that of the catalogue.
        self.log_samplers.get(code as usize).and_then(LogSampler::sample)
    }

    /// The name under which a method is counted: a client cannot make a new time series by inventing one.
    pub fn method_label(method: &axum::http::Method) -> &'static str {
        let known = ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"];
        known.into_iter().find(|known| method == known).unwrap_or("OTHER")
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("http_requests", REQUESTS_HELP, self.total.clone());
        registry.register("http_request_duration_seconds", DURATION_HELP, self.latency.clone());
    }
}

/// 0.25 ms to 8.2 s in powers of two: a hot read is in the first bucket, the default deadline of 5 s in the last but one.
fn latency_buckets() -> impl Iterator<Item = f64> {
    exponential_buckets(0.000_25, 2.0, 16)
}

fn latency_histogram() -> Histogram {
    Histogram::new(latency_buckets())
}
