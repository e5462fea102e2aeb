//! `kvbench neighbours`: measures a hot key, mass expiry, export and import. [`isolation`] measures one tenant beside many kinds of load.
//!
//! The measured tenant `acme` sends a light load, because under full load the 99th percentile would only reflect its own queueing. etcd is
//! not measured, because it has no tenants.

mod expiry;
mod hot;
pub mod isolation;
pub(crate) mod transfer;

use std::time::Duration;

use anyhow::Result;

use super::{
    cluster::{Cluster, System},
    kvfleet,
    launcher::Launcher,
    load::{self, Load, LoadMode, LoadStats},
    request::{Operation, Template, TenantAuth},
};

#[derive(Clone, Debug, clap::Args)]
pub struct NeighbourOptions {
    /// Parts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Part::Hot, Part::Expiry, Part::Transfer])]
    pub parts: Vec<Part>,
    /// Duration of each measurement in seconds.
    #[arg(long, default_value_t = 5)]
    pub seconds: u64,
    /// Number of connections of the measured tenant.
    #[arg(long, default_value_t = 4)]
    pub connections: usize,
    /// Number of records that expire at the same time.
    #[arg(long, default_value_t = 100_000)]
    pub expiring: usize,
    /// Number of records to export and import.
    #[arg(long, default_value_t = 1_000_000)]
    pub records: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Gets of one key under a rate limit that is never reached, compared with the bare handler.
    Hot,
    /// Puts of one tenant while many records of another expire at the same time.
    Expiry,
    /// Speed and memory use of an export and an import.
    Transfer,
}

impl NeighbourOptions {
    fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

/// Runs the parts in order, each on a new cluster.
pub fn run(launcher: &Launcher, options: &NeighbourOptions) -> Result<()> {
    for part in &options.parts {
        match part {
            Part::Hot => hot::run(launcher, options)?,
            Part::Expiry => expiry::run(&mut launcher.start(System::Kvfleet, 3)?, options)?,
            Part::Transfer => transfer::run(&mut launcher.start(System::Kvfleet, 3)?, options)?,
        }
    }
    Ok(())
}

/// Runs the light load of `acme` for `duration`.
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

/// Builds a load of 64 connections for the tenant `name`.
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
