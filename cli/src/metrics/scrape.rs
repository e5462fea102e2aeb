//! Parses the metrics of one member at one time.

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use kvfleet_api::{activity::ActivityReport, path};
use serde::Serialize;

use super::traffic::{Outcome, Traffic};
use crate::error::Result;

/// A member's state. A metric that it does not export is `None`.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Gauges {
    pub ready: bool,
    /// Whether it considers itself the leader.
    pub primary: bool,
    pub term: Option<u64>,
    pub last_log_index: Option<u64>,
    pub revision: Option<u64>,
    /// The size of the data directory.
    pub storage_bytes: Option<u64>,
    /// Free space above the reserve. At 0 the member accepts no more data.
    pub free_bytes: Option<u64>,
    /// Resident memory.
    pub memory_bytes: Option<u64>,
    /// Open connections of the data port.
    pub connections: Option<u64>,
    /// Open change feeds.
    pub feeds: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct Scrape {
    pub time: Instant,
    pub gauges: Gauges,
    /// The start of the process in Unix seconds.
    pub started: Option<u64>,
    pub cpu_seconds: Option<f64>,
    /// On the leader, the entries that the slowest member is behind.
    pub highest_lag: Option<u64>,
    pub traffic: Traffic,
    /// 0 if tenant metrics are off.
    pub tenant_limit: u64,
    pub tenants: BTreeMap<String, Traffic>,
    pub activity: Result<Arc<ActivityReport>>,
}

impl Scrape {
    pub fn parse(text: &str, time: Instant, activity: Result<Arc<ActivityReport>>) -> Self {
        let mut traffic = Traffic::default();
        let mut tenants = BTreeMap::<String, Traffic>::new();
        let mut values = BTreeMap::new();
        for line in text.lines().filter_map(Line::parse) {
            let tenant = || line.label("tenant").to_owned();
            match line.name {
                "kvfleet_http_requests_total" => traffic.add_requests(outcome(line.label("status")), line.value),
                // A long poll waits by design.
                "kvfleet_http_request_duration_seconds_bucket" if line.label("route") == path::CHANGES => {}
                "kvfleet_http_request_duration_seconds_bucket" => traffic.add_bucket(line.label("le"), line.value),
                "kvfleet_tenant_requests_total" => {
                    let tenant = tenants.entry(tenant()).or_default();
                    tenant.add_requests(outcome(line.label("result")), line.value);
                }
                "kvfleet_tenant_request_duration_seconds_bucket" => {
                    tenants.entry(tenant()).or_default().add_bucket(line.label("le"), line.value);
                }
                "kvfleet_connections" if line.label("port") != "data" => {}
                name => drop(values.insert(name, line.value)),
            }
        }
        let integer = |name: &str| values.get(name).map(|value| *value as u64);
        Scrape {
            time,
            gauges: Gauges {
                ready: integer("kvfleet_ready") == Some(1),
                primary: integer("kvfleet_raft_is_leader") == Some(1),
                term: integer("kvfleet_raft_term"),
                last_log_index: integer("kvfleet_raft_last_log_index"),
                revision: integer("kvfleet_revision"),
                storage_bytes: integer("kvfleet_storage_bytes"),
                free_bytes: integer("kvfleet_disk_room_bytes"),
                memory_bytes: integer("process_resident_memory_bytes"),
                connections: integer("kvfleet_connections"),
                feeds: integer("kvfleet_feeds"),
            },
            started: integer("process_start_time_seconds"),
            cpu_seconds: values.get("process_cpu_seconds_total").copied(),
            highest_lag: integer("kvfleet_raft_replication_lag"),
            tenant_limit: integer("kvfleet_tenant_metrics_limit").unwrap_or(0),
            traffic,
            tenants,
            activity,
        }
    }
}

/// Classifies an HTTP status, or the label `result`.
fn outcome(label: &str) -> Outcome {
    match label {
        "429" | "throttled" => Outcome::Throttled,
        _ if label == "server_error" || label.starts_with('5') => Outcome::ServerError,
        _ if label == "client_error" || label.starts_with('4') => Outcome::ClientError,
        _ => Outcome::Ok,
    }
}

/// A line of the Prometheus text format: one value of one series.
#[derive(Debug, PartialEq)]
struct Line<'a> {
    name: &'a str,
    labels: Vec<(&'a str, &'a str)>,
    value: f64,
}

impl<'a> Line<'a> {
    /// Returns `None` for a comment, a malformed line, and a value that is not finite.
    fn parse(line: &'a str) -> Option<Self> {
        if line.starts_with('#') {
            return None;
        }
        let (name, mut rest) = line.split_at(line.find(['{', ' '])?);
        let mut labels = Vec::new();
        if let Some(mut list) = rest.strip_prefix('{') {
            while !list.starts_with('}') {
                let (label, quoted) = list.split_once("=\"")?;
                let (value, after) = quoted.split_at(closing_quote(quoted)?);
                labels.push((label, value));
                list = after.strip_prefix('"')?.trim_start_matches(',');
            }
            rest = list.strip_prefix('}')?;
        }
        let value: f64 = rest.split_whitespace().next()?.parse().ok()?;
        value.is_finite().then_some(Line { name, labels, value })
    }

    /// Returns a label's value with its escapes, or an empty string.
    fn label(&self, name: &str) -> &'a str {
        self.labels.iter().find(|(label, _)| *label == name).map_or("", |(_, value)| value)
    }
}

fn closing_quote(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    text.bytes().position(|byte| {
        let closes = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        closes
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_may_hold_braces_commas_and_quotes() {
        let line = Line::parse(r#"total{route="/{tenant}, \"a\\",code=""} 1.5e3 1700000000"#).unwrap();
        assert_eq!(
            (line.name, line.label("route"), line.value),
            ("total", r#"/{tenant}, \"a\\"#, 1_500.0)
        );
    }

    #[test]
    fn malformed_line_is_skipped() {
        for line in ["", "# TYPE 1", "a", "a{b=\"c} 1", "a{b} 1", "a NaN", "a{", "<html> é"] {
            assert_eq!(Line::parse(line), None, "{line}");
        }
    }
}
