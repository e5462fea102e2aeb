//! `kvbench collections`: the cost of paged collections on the Redis port, each as a ratio within one run.

mod data;
mod latency;
mod rate;

use anyhow::Result;
use clap::{ValueEnum, value_parser};

use self::data::{Collection, Kind};
use crate::{launcher::Launcher, target};

#[derive(Clone, Debug, clap::Args)]
pub struct CollectionOptions {
    /// Parts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "latency,rate")]
    only: Vec<Part>,
    /// Number of elements of a large collection.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1_000..=10_000_000))]
    elements: u32,
    /// Number of rounds of each comparison.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The latency of ZRANK, ZADD, HSCAN, LINDEX, RPUSH, LPOP and XADD.
    Latency,
    /// The rate of ZADD with 64 clients.
    Rate,
}

/// Prints progress to stderr, and the table to stdout. Fails on an error or a wrong reply, but not if a target is missed.
pub fn run(launcher: &Launcher, options: &CollectionOptions) -> Result<()> {
    let (mut cluster, _) = launcher.start_with_redis(3, "")?;
    let set = Collection::load(&mut cluster, Kind::SortedSet, options.elements)?;

    let mut rows = Vec::new();
    // This part comes first, because it needs the original ranks of the sorted set.
    if options.only.contains(&Part::Latency) {
        rows.extend(latency::compare(&mut cluster, set, options.rounds)?);
    }
    if options.only.contains(&Part::Rate) {
        rows.push(rate::compare(&mut cluster, set, options.rounds)?);
    }
    print!("{}", target::table(rows));
    Ok(())
}
