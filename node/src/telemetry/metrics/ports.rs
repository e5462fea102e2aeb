//! The connections of each port, and what the log has lost.

use std::sync::Arc;

use super::sample::MetricSample;
use crate::{
    logging,
    net::connections::{ConnectionLimiter, ConnectionStats},
};

pub(super) fn metrics(ports: &[Arc<ConnectionLimiter>]) -> Vec<MetricSample> {
    let ports: Vec<ConnectionStats> = ports.iter().map(|limiter| limiter.stats()).collect();
    let per_port = |read: fn(&ConnectionStats) -> u64| ports.iter().map(|port| (port.port, read(port))).collect::<Vec<_>>();
    vec![
        MetricSample::gauges("connections", "Connections of a port", "port", per_port(|port| port.open)),
        MetricSample::gauges(
            "connections_limit",
            "The most connections that a port takes at a time",
            "port",
            per_port(|port| port.limit),
        ),
        MetricSample::counters(
            "connections_shed",
            "Connections of a full port that were let go to make room for new ones",
            "port",
            per_port(|port| port.shed),
        ),
        MetricSample::counter(
            "logging_lost_lines",
            "Lines of the process's log that were lost because standard error was not read fast enough",
            logging::lost_lines(),
        ),
    ]
}
