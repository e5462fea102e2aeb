//! The loads and requests that the parts share, and their comparison in alternating rounds.

use std::time::Duration;

use anyhow::Result;
use serde_json::Value;

use crate::{
    cluster::{Cluster, send_request},
    compare::Ratio,
    load::{Load, LoadMode, LoadStats},
    request::Operation,
    workload,
};

/// Number of records of each tenant.
pub(super) const KEYS: usize = 1_000;
/// Number of connections in a comparison of rates.
pub(super) const CONNECTIONS: usize = 64;

/// Builds a load of `acme` that lasts for `duration`.
pub(super) fn load_of(cluster: &Cluster, operation: Operation, connections: usize, duration: Duration) -> Load {
    Load {
        address: cluster.address,
        template: cluster.template(operation, KEYS),
        connections,
        threads: if connections > 4 { 2 } else { 1 },
        mode: LoadMode::Timed {
            warm_up: Duration::from_millis(100),
            duration,
        },
    }
}

/// Measures the baseline and the variant `rounds` times each, in alternating order. Returns pairs of variant and baseline.
pub(super) fn alternate(
    rounds: usize,
    baseline: impl Fn() -> Result<LoadStats>,
    mut variant: impl FnMut() -> Result<LoadStats>,
) -> Result<Vec<(LoadStats, LoadStats)>> {
    let round = |round: usize| {
        let first = round.is_multiple_of(2).then(&baseline).transpose()?;
        Ok((variant()?, first.map_or_else(&baseline, Ok)?))
    };
    (0..rounds).map(round).collect()
}

/// Prints the throughput of `variant` relative to that of `baseline`. Both run a load for the given time.
pub(super) fn compare_rates(
    label: &str,
    rounds: usize,
    baseline: impl Fn(Duration) -> Result<LoadStats>,
    variant: impl Fn(Duration) -> Result<LoadStats>,
) -> Result<()> {
    let duration = Duration::from_millis(700);
    let pairs = alternate(rounds, || baseline(duration), || variant(duration))?;
    let rate = |stats: &LoadStats| stats.measured as f64 / duration.as_secs_f64();
    let ratio = Ratio::from_pairs(pairs.iter().map(|(variant, baseline)| (rate(variant), rate(baseline))));
    let median = workload::median(pairs.iter().map(|(_, baseline)| rate(baseline)).collect());
    println!("{label}: {ratio} of {median:.0}/s");
    Ok(())
}

/// Sends one request, and returns the JSON of its response. The error starts with the status.
pub(super) fn call(port: u16, request: &str, token: &str, body: &str) -> Result<Value> {
    let length = body.len();
    let text = format!("{request} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\nContent-Length: {length}\r\n\r\n{body}");
    Ok(serde_json::from_slice(&send_request(port, text.as_bytes())?).unwrap_or_default())
}
