//! `kvbench access`: measures the cost of TLS, of passwords, of many tokens and of a flood of logins, and the delay of a revocation.
//!
//! Each comparison loads one cluster alternately with and without the feature, so that drift in the machine's speed affects both equally.

mod logins;
mod passwords;
mod tls;
mod tokens;

use std::time::Duration;

use anyhow::{Result, ensure};
use kvfleet_harness::cluster::Port;
use serde_json::Value;

use super::{
    cluster::{Cluster, poll_until, send_request},
    compare::Ratio,
    kvfleet::{self, TenantKind},
    launcher::Launcher,
    load::{self, Callers, Load, LoadMode, LoadStats},
    request::Operation,
    workload,
};

/// Number of tenants with an admin grant. Each may have 1,000 tokens.
const TENANTS: usize = 10;
/// Number of records of each tenant.
const KEYS: usize = 1_000;

#[derive(Clone, Debug, clap::Args)]
pub struct AccessOptions {
    /// Parts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Part::Tls, Part::Logins, Part::Revocation, Part::Tokens, Part::Passwords])]
    pub parts: Vec<Part>,
    /// Number of rounds of each comparison.
    #[arg(long, alias = "turns", default_value_t = 20)]
    pub rounds: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Throughput with TLS, relative to plain HTTP.
    Tls,
    /// Latency of records and memory of the leader during 200 failing logins per second.
    Logins,
    /// Time until every member rejects a revoked token.
    Revocation,
    /// Reads with 10,000 issued tokens, relative to the tenants' own tokens.
    Tokens,
    /// Throughput with a grant's password on both ports, relative to the tenant's own token.
    Passwords,
}

/// A tenant with its own token and the token of its admin grant.
struct AdminTenant {
    name: String,
    own: String,
    admin: String,
}

/// Runs the parts in order, on one cluster of three members.
pub fn run(launcher: &Launcher, options: &AccessOptions) -> Result<()> {
    let names: Vec<_> = (0..TENANTS).map(|number| format!("tenant-{number}")).collect();
    let yaml = names
        .iter()
        .map(|name| format!("- {{name: {name}, grants: [{{name: ops, admin: true}}]}}\n"));
    let (with_password, _password_file) = passwords::tenant()?;
    let local = launcher.build_kvfleet(3, TenantKind::Store, &(with_password + &yaml.collect::<String>()))?;
    let (mut cluster, group) = kvfleet::start_with_redis(local)?;
    let mut tenants = Vec::new();
    for name in names {
        let admin = poll_until("kvfleet writes a grant's token", &mut cluster.members, || {
            group.grant_token(&name, "ops").ok()
        })?;
        let own = group.token(&name)?;
        tenants.push(AdminTenant { name, own, admin });
    }
    workload::fill(&mut cluster, KEYS)?;
    for part in &options.parts {
        cluster.wait_idle()?;
        cluster.refresh_leader()?;
        match part {
            Part::Tls => tls::run(&cluster, &group, options.rounds)?,
            Part::Logins => logins::run(&cluster, &tenants, options.rounds)?,
            Part::Revocation => tokens::revocation(&cluster, &tenants)?,
            Part::Tokens => tokens::reads(&cluster, &tenants, options.rounds)?,
            Part::Passwords => {
                let leader = kvfleet::leader_address(&cluster, Port::Redis);
                passwords::run(&mut cluster, leader, options.rounds)?;
            }
        }
    }
    Ok(())
}

/// Builds a load of `acme` that lasts for `duration`.
fn load_of(cluster: &Cluster, operation: Operation, connections: usize, duration: Duration) -> Load {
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

/// Runs a load, and fails if any request does.
fn measure(load: &Load, callers: &Callers) -> Result<LoadStats> {
    let (stats, ..) = load::run_as(load, callers, || Ok(()))?;
    ensure!(stats.errors.is_empty(), "requests failed: {:?}", stats.errors);
    Ok(stats)
}

/// Measures the baseline and the variant `rounds` times each, in alternating order. Returns pairs of variant and baseline.
fn alternate(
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

/// Compares the throughput of `variant` with that of `baseline` at 64 connections, and prints the ratio.
fn compare_rates(label: &str, cluster: &Cluster, operation: Operation, baseline: &Callers, variant: &Callers, rounds: usize) -> Result<()> {
    let run = |callers, duration| measure(&load_of(cluster, operation, 64, duration), callers);
    compare_loads(
        &format!("{label}, {operation:?}"),
        rounds,
        |duration| run(baseline, duration),
        |duration| run(variant, duration),
    )
}

/// Like [`compare_rates`], for two functions that run a load for a given time.
fn compare_loads(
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
fn call(port: u16, request: &str, token: &str, body: &str) -> Result<Value> {
    let length = body.len();
    let text = format!("{request} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\nContent-Length: {length}\r\n\r\n{body}");
    Ok(serde_json::from_slice(&send_request(port, text.as_bytes())?).unwrap_or_default())
}
