//! `kvbench access`: measures the cost of TLS, of passwords and of a flood of logins.
//!
//! Each comparison loads one cluster alternately with and without the feature, so that drift in the machine's speed affects both equally.

mod logins;
mod measure;
mod passwords;
mod tls;

use anyhow::Result;

use self::measure::KEYS;
use super::{kvfleet, launcher::Launcher, workload};

/// Number of tenants that the logins name.
const TENANTS: usize = 10;

#[derive(Clone, Debug, clap::Args)]
pub struct AccessOptions {
    /// Parts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "tls,logins,passwords")]
    pub only: Vec<Part>,
    /// Number of rounds of each comparison.
    #[arg(long, default_value_t = 20)]
    pub rounds: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Throughput with TLS, relative to plain HTTP.
    Tls,
    /// Latency of records and memory of the leader during 200 failing logins per second.
    Logins,
    /// Throughput with a grant's password on both ports, relative to the tenant's own token.
    Passwords,
}

/// Runs the parts in order, on one cluster of three members.
pub fn run(launcher: &Launcher, options: &AccessOptions) -> Result<()> {
    let names: Vec<_> = (0..TENANTS).map(|number| format!("tenant-{number}")).collect();
    let yaml = names
        .iter()
        .map(|name| format!("- {{name: {name}, grants: [{{name: ops, admin: true}}]}}\n"));
    let (with_password, _password_file) = passwords::tenant()?;
    let (mut cluster, group) = launcher.start_with_redis(3, &(with_password + &yaml.collect::<String>()))?;
    for name in &names {
        kvfleet::wait_for_limit(&mut cluster, &group, name, "\"storage\"")?;
    }
    workload::fill(&mut cluster, KEYS)?;
    for part in &options.only {
        cluster.wait_idle()?;
        cluster.refresh_leader()?;
        match part {
            Part::Tls => tls::run(&cluster, &group, options.rounds)?,
            Part::Logins => logins::run(&cluster, &names, options.rounds)?,
            Part::Passwords => passwords::run(&mut cluster, options.rounds)?,
        }
    }
    Ok(())
}
