//! `kvbench neighbours`: what one tenant costs another, and two loads that are no point of the suite.
//!
//! In: `kvnode`, and which parts to run. Out: a line for each figure. What is measured is a light load of `acme`, because under a full one
//! the 99th percentile is that of the queue that the load itself makes. Absent: etcd, which has no tenants.

mod expiry;
mod greedy;
mod hot;
mod transfer;

use std::time::Duration;

use anyhow::Result;

use super::{
    cluster::{Cluster, System},
    kvfleet,
    launcher::Launcher,
    load::{self, Load, LoadMode, LoadStats},
    request::{Operation, Template, TenantAuth},
};

/// What to measure, and how.
#[derive(Clone, Debug, clap::Args)]
pub struct NeighbourOptions {
    /// Which parts.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Part::Hot, Part::Greedy, Part::Expiry, Part::Transfer])]
    pub parts: Vec<Part>,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 5)]
    pub seconds: u64,
    /// Connections of the tenant that is measured.
    #[arg(long, default_value_t = 4)]
    pub connections: usize,
    /// Records that expire at once.
    #[arg(long, default_value_t = 100_000)]
    pub expiring: usize,
    /// Records that are exported and imported.
    #[arg(long, default_value_t = 1_000_000)]
    pub records: usize,
}

/// One part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Gets of one key, with a rate limit that is high and counted, beside the bare handler.
    Hot,
    /// Gets and puts of a tenant while another sends more than its rate.
    Greedy,
    /// Puts of a tenant while records of another expire, all at once.
    Expiry,
    /// An export and an import, and the memory that they take.
    Transfer,
}

impl NeighbourOptions {
    fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

/// Runs the parts in order, each on members of its own.
///
/// # Errors
/// When a system cannot be started or measured.
pub fn run(launcher: &Launcher, options: &NeighbourOptions) -> Result<()> {
    for part in &options.parts {
        match part {
            Part::Hot => hot::run(launcher, options)?,
            Part::Greedy => greedy::run(&mut launcher.start(System::Kvfleet, 3)?, options)?,
            Part::Expiry => expiry::run(&mut launcher.start(System::Kvfleet, 3)?, options)?,
            Part::Transfer => transfer::run(&mut launcher.start(System::Kvfleet, 3)?, options)?,
        }
    }
    Ok(())
}

/// What `acme` meets with so few connections for a while.
fn light_load(cluster: &Cluster, operation: Operation, options: &NeighbourOptions, duration: Duration) -> Result<LoadStats> {
    let load = Load {
        address: cluster.address,
        template: cluster.template(operation, 10_000),
        connections: options.connections,
        threads: 1,
        mode: LoadMode::Timed {
            warm_up: Duration::ZERO,
            duration,
        },
    };
    Ok(load::run(&load, || Ok(()))?.0)
}

/// The load of another tenant.
fn tenant_load(cluster: &Cluster, name: &str, mode: LoadMode, template: impl FnOnce(&TenantAuth<'_>) -> Template) -> Result<Load> {
    let token = kvfleet::token(cluster, name)?;
    Ok(Load {
        address: cluster.address,
        template: template(&TenantAuth { name, token: &token }),
        connections: 64,
        threads: 1,
        mode,
    })
}

fn print_stats(label: &str, stats: &LoadStats, duration: Duration) {
    println!(
        "{label}: {:.0}/s, p50 {:.2} ms, p99 {:.2} ms; errors {:?}",
        stats.measured as f64 / duration.as_secs_f64(),
        stats.latencies.quantile_ms(0.5),
        stats.latencies.quantile_ms(0.99),
        stats.errors
    );
}
