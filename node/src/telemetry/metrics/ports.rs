//! Metrics of each port's connections, and of dropped log lines.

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
        MetricSample::gauges("connections", "Open connections of a port", "port", per_port(|port| port.open)),
        MetricSample::gauges(
            "connections_limit",
            "Maximum concurrent connections of a port",
            "port",
            per_port(|port| port.limit),
        ),
        MetricSample::counters(
            "connections_shed",
            "Connections closed to admit new ones on a full port",
            "port",
            per_port(|port| port.shed),
        ),
        MetricSample::counters(
            "connections_delayed",
            "Times that a connection was delayed because its requests keep being refused",
            "port",
            per_port(|port| port.delayed),
        ),
        MetricSample::counter(
            "logging_lost_lines",
            "Log lines dropped because standard error was not read fast enough",
            logging::lost_lines(),
        ),
    ]
}
