//! Opt-in request metrics of the busiest tenants, with one shared series for the rest.
//!
//! A request is counted once, in its tenant's series or else in `_other`. Counts never move between series, so none decreases.

mod ranking;

use std::{sync::Arc, time::Instant};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::Counter, histogram::Histogram},
};

use self::ranking::Ranking;
use super::{
    observation::{Observation, latency_histogram},
    sample::MetricSample,
};
use crate::locked::Locked;

/// The label of all tenants without a series. No tenant has this name, because it is not a DNS label.
const OTHER: &str = "_other";

const LIMIT_HELP: &str = "Maximum number of tenants with their own request metrics (--tenant-metrics); 0 if these metrics are off";
const REQUESTS_HELP: &str = "Authenticated requests of the busiest tenants, and of the rest as _other. \
    The result is ok, throttled (429), client_error (any other 4xx, including a missing key) or server_error (5xx)";
const DURATION_HELP: &str = "Request latency by tenant until the response headers, without change feeds, exports and imports";

/// Request counters and latency histograms by tenant. Clones share them. The default is off.
#[derive(Clone, Debug, Default)]
pub struct TenantMetrics(Option<Arc<Enabled>>);

#[derive(Debug)]
struct Enabled {
    limit: u16,
    ranking: Locked<Ranking<Arc<Series>>>,
    other: Arc<Series>,
}

#[derive(Debug)]
struct Series {
    ok: Counter,
    client_error: Counter,
    throttled: Counter,
    server_error: Counter,
    latency: Histogram,
}

impl TenantMetrics {
    /// Gives at most `limit` tenants their own series. 0 turns the metrics off.
    pub fn new(limit: u16) -> Self {
        TenantMetrics((limit > 0).then(|| {
            Arc::new(Enabled {
                limit,
                ranking: Locked::new(Ranking::new(limit.into(), Instant::now())),
                other: Arc::default(),
            })
        }))
    }

    /// Records a request for the tenant that `tenant` returns, if any. It is not called while the metrics are off.
    pub fn observe<'a>(&self, observation: Observation, tenant: impl FnOnce() -> Option<&'a str>) {
        let Some(enabled) = &self.0 else { return };
        let Some(tenant) = tenant() else { return };
        let now = Instant::now();
        let own = enabled.ranking.lock().record(tenant, now);
        own.as_ref().unwrap_or(&enabled.other).observe(observation);
    }
}

impl Default for Series {
    fn default() -> Self {
        Series {
            ok: Counter::default(),
            client_error: Counter::default(),
            throttled: Counter::default(),
            server_error: Counter::default(),
            latency: latency_histogram(),
        }
    }
}

impl Series {
    fn observe(&self, observation: Observation) {
        let counter = match observation.status {
            ..400 => &self.ok,
            429 => &self.throttled,
            400..500 => &self.client_error,
            500.. => &self.server_error,
        };
        counter.inc();
        if observation.is_timed() {
            self.latency.observe(observation.elapsed.as_secs_f64());
        }
    }

    fn results(&self) -> [(&'static str, &Counter); 4] {
        [
            ("ok", &self.ok),
            ("client_error", &self.client_error),
            ("throttled", &self.throttled),
            ("server_error", &self.server_error),
        ]
    }
}

impl Collector for TenantMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        let limit = self.0.as_ref().map_or(0, |enabled| enabled.limit);
        MetricSample::gauge("tenant_metrics_limit", LIMIT_HELP, limit).encode(&mut encoder)?;
        let Some(enabled) = &self.0 else { return Ok(()) };
        // The lock is released before encoding, so that a scrape delays no request.
        let mut tenants = enabled.ranking.lock().busiest(Instant::now());
        tenants.push((OTHER.into(), Arc::clone(&enabled.other)));
        tenants.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));

        let mut requests = encoder.encode_descriptor("tenant_requests", REQUESTS_HELP, None, MetricType::Counter)?;
        for (tenant, series) in &tenants {
            for (result, counter) in series.results() {
                counter.encode(requests.encode_family(&[("tenant", &**tenant), ("result", result)])?)?;
            }
        }
        let mut durations = encoder.encode_descriptor("tenant_request_duration_seconds", DURATION_HELP, None, MetricType::Histogram)?;
        for (tenant, series) in &tenants {
            series.latency.encode(durations.encode_family(&[("tenant", &**tenant)])?)?;
        }
        Ok(())
    }
}
