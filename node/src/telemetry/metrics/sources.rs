//! Gives exporters other than the Prometheus registry access to the metrics that are read on demand.

use std::sync::Arc;

use super::{components, member::MemberMetrics, sample::MetricSample};
use crate::net::connections::ConnectionLimiter;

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
