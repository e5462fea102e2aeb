//! The connections of each port, and what the log has lost.

use std::sync::Arc;

use super::figure::Figure;
use crate::{
    logging,
    net::connections::{Roster, RosterFigures},
};

pub(super) fn figures(ports: &[Arc<Roster>]) -> Vec<Figure> {
    let ports: Vec<RosterFigures> = ports.iter().map(|roster| roster.figures()).collect();
    let of_each = |read: fn(&RosterFigures) -> u64| ports.iter().map(|port| (port.port, read(port))).collect::<Vec<_>>();
    vec![
        Figure::gauges("connections", "Connections of a port", "port", of_each(|port| port.open)),
        Figure::gauges(
            "connections_limit",
            "The most connections that a port takes at a time",
            "port",
            of_each(|port| port.limit),
        ),
        Figure::counters(
            "connections_shed",
            "Connections of a full port that were let go to make room for new ones",
            "port",
            of_each(|port| port.shed),
        ),
        Figure::counter(
            "logging_lost_lines",
            "Lines of the process's log that were lost because standard error was not read fast enough",
            logging::lost_lines(),
        ),
    ]
}
