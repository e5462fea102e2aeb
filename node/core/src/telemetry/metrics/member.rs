//! Metrics that are read on demand, by the Prometheus registry and by other exporters. Their source changes with the member's lifecycle.

use std::sync::Arc;

use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};

use super::{components, sample::MetricSample};
use crate::{locked::Locked, net::connections::ConnectionLimiter};

type Source = Arc<dyn Fn() -> Vec<MetricSample> + Send + Sync>;

/// The member's metrics, read at each scrape. Empty until the data directory is open. Clones share the source.
#[derive(Clone, Default)]
pub struct MemberMetrics(Arc<Locked<Option<Source>>>);

impl MemberMetrics {
    /// Sets the function that later scrapes call.
    pub fn set_source(&self, read: impl Fn() -> Vec<MetricSample> + Send + Sync + 'static) {
        *self.0.lock() = Some(Arc::new(read));
    }

    pub(crate) fn read(&self) -> Vec<MetricSample> {
        let read = self.0.lock().clone();
        read.map(|read| read()).unwrap_or_default()
    }
}

impl std::fmt::Debug for MemberMetrics {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("MemberMetrics")
    }
}

impl Collector for MemberMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        self.read().iter().try_for_each(|metric| metric.encode(&mut encoder))
    }
}

/// The sources of the `kvfleet_*` metrics, except those of requests.
pub struct MetricSources {
    /// The connections of each port.
    pub ports: Vec<Arc<ConnectionLimiter>>,
    /// The metrics of the member's components.
    pub member: MemberMetrics,
}

impl MetricSources {
    /// Reads the current values.
    pub fn read(&self) -> Vec<MetricSample> {
        [components::ports(&self.ports), self.member.read()].concat()
    }
}
