//! Request metrics of the data port, by route, method and outcome.

use std::sync::{Arc, OnceLock};

use kvfleet_api::{Code, path};
use opentelemetry::{KeyValue, metrics as otel};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::Registry,
};

use super::{
    observation::{Observation, latency_buckets, latency_histogram},
    tenants::TenantMetrics,
};
use crate::logging::LogSampler;

const REQUESTS_HELP: &str = "Completed client requests. The code is the error code, or empty. Redis commands have the route redis";
const DURATION_HELP: &str = "Request latency, from the request headers to the response headers, without the upload of the body";

/// The most frequent outcomes of a request for one record. Their series are looked up only once.
const FREQUENT: [(u16, &str); 3] = [(200, "GET"), (201, "PUT"), (204, "PUT")];

/// Request counter and latency histogram. Clones share them. Recording allocates only for a new combination of labels.
#[derive(Clone, Debug)]
pub struct RequestMetrics {
    total: Family<CountLabels, Counter>,
    latency: Family<LatencyLabels, Histogram, fn() -> Histogram>,
    /// The series of [`FREQUENT`], each from its first request on.
    frequent: Arc<[OnceLock<(Counter, Histogram)>; FREQUENT.len()]>,
    /// One per error code, in the order of [`Code::ALL`].
    log_samplers: Arc<[LogSampler]>,
    otlp: Option<OtlpInstruments>,
    tenants: TenantMetrics,
}

/// Copies of both metrics for the OpenTelemetry SDK, which cannot observe an external histogram.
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
    fn default() -> Self {
        RequestMetrics {
            total: Family::default(),
            latency: Family::new_with_constructor(latency_histogram),
            frequent: Arc::default(),
            log_samplers: Code::ALL.iter().map(|_| LogSampler::new()).collect(),
            otlp: None,
            tenants: TenantMetrics::default(),
        }
    }
}

impl RequestMetrics {
    /// Creates metrics that include those of the `limit` busiest tenants.
    pub fn with_tenants(limit: u16) -> Self {
        RequestMetrics {
            tenants: TenantMetrics::new(limit),
            ..RequestMetrics::default()
        }
    }

    pub fn tenants(&self) -> &TenantMetrics {
        &self.tenants
    }

    /// Records one request.
    pub fn observe(&self, observation: Observation) {
        self.observe_many(observation, 1);
    }

    /// Records several requests with the same outcome, such as those of a pipeline.
    pub fn observe_many(&self, observation: Observation, count: u64) {
        let Observation { route, method, .. } = observation;
        let labels = CountLabels {
            route,
            method,
            status: observation.status,
            code: observation.code.map_or("", Code::as_str),
        };
        let elapsed = observation.elapsed.as_secs_f64();
        let look_up = || {
            let total = self.total.get_or_create(&labels).clone();
            (total, self.latency.get_or_create(&LatencyLabels { route, method }).clone())
        };
        let mut frequent = FREQUENT.iter().zip(self.frequent.iter());
        let (total, latency) = match frequent.find(|(outcome, _)| **outcome == (labels.status, method) && route == path::KEY) {
            Some((_, series)) => series.get_or_init(look_up),
            None => &look_up(),
        };
        total.inc_by(count);
        (0..count).for_each(|_| latency.observe(elapsed));
        if let Some(otlp) = &self.otlp {
            let route = KeyValue::new("route", route);
            let method = KeyValue::new("method", method);
            (0..count).for_each(|_| otlp.latency.record(elapsed, &[route.clone(), method.clone()]));
            let status = KeyValue::new("status", labels.status.to_string());
            otlp.total.add(count, &[route, method, status, KeyValue::new("code", labels.code)]);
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

    /// Decides whether to log a failure with this code, and if so returns the number suppressed since the last one. Failures are sampled
    /// because an unauthenticated client can cause any number of them, and a log line costs more than a rejection.
    pub fn sample_log(&self, code: Code) -> Option<u64> {
        // The discriminant is the index in `Code::ALL`.
        self.log_samplers.get(code as usize).and_then(LogSampler::sample)
    }

    /// Returns the label for a method. Unknown methods share one, so that a client cannot create time series.
    pub fn method_label(method: &axum::http::Method) -> &'static str {
        let known = ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"];
        known.into_iter().find(|known| method == known).unwrap_or("OTHER")
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("http_requests", REQUESTS_HELP, self.total.clone());
        registry.register("http_request_duration_seconds", DURATION_HELP, self.latency.clone());
        registry.register_collector(Box::new(self.tenants.clone()));
    }
}
