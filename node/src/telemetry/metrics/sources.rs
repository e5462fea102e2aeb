//! The metrics that are read on demand, as values for exporters other than the Prometheus registry.

use std::sync::Arc;

use super::{figure::Figure, member::MemberFigures, ports};
use crate::net::connections::Roster;

/// The sources of the `kvfleet_*` metrics, except those of requests.
pub struct MetricSources {
    /// The connections of each port.
    pub ports: Vec<Arc<Roster>>,
    /// The metrics of the member's parts.
    pub member: MemberFigures,
}

impl MetricSources {
    /// Reads their current values.
    pub fn figures(&self) -> Vec<Figure> {
        [ports::figures(&self.ports), self.member.read()].concat()
    }
}
