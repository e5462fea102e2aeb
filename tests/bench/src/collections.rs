//! `kvbench collections`: the cost of paged collections on the Redis port, each as a ratio within one run.

mod capacity;
mod commands;
mod copies;
mod data;
mod deletion;
mod testbed;
mod throughput;

use anyhow::{Context, Result};
use clap::{ValueEnum, value_parser};

use self::{data::Order, testbed::Testbed};
use crate::{kvfleet::TenantKind, launcher::Launcher, target::HEADER};

#[derive(Clone, Debug, clap::Args)]
pub struct CollectionOptions {
    /// Parts to run. Default: all except capacity.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Number of elements of a large collection. The part capacity loads ten times as many.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1_000..=10_000_000))]
    elements: u32,
    /// Order in which hashes and sorted sets are loaded.
    #[arg(long, value_enum, default_value = "ranges")]
    order: Order,
    /// Number of rounds of each comparison of commands.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
}

/// The parts share their collections, and run in this order: `Rows` needs the sorted set alone, and `Latency` needs its original ranks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The bytes of a sorted set's pages, and its quota charge.
    Rows,
    /// The log bytes of one ZADD.
    Log,
    /// The time to fill a hash.
    Fill,
    /// The latency of ZRANK, ZADD, HSCAN, LINDEX, RPUSH, LPOP and XADD.
    Latency,
    /// The latency of EXPIRE and RENAME.
    Keys,
    /// The size of a backup increment.
    Increment,
    /// The rate of ZADD with 64 clients.
    Rate,
    /// The latency of DEL, and that of another tenant while the pages are reaped.
    Delete,
    /// A sorted set in a single member with 1 GiB of memory. Requires root.
    Capacity,
}

/// Prints progress to stderr, and each result to stdout. Fails on an error or a wrong reply, but not if a target is missed.
pub fn run(launcher: &Launcher, options: &CollectionOptions) -> Result<()> {
    let parts = Part::value_variants().iter();
    let parts = parts.filter(|part| options.only.is_empty() || options.only.contains(part));
    let measurements: Vec<_> = parts.filter_map(|part| Some((part, part.measurement()?))).collect();
    if !measurements.is_empty() {
        let local = launcher.build_kvfleet(3, TenantKind::Store, "")?;
        let mut testbed = Testbed::start(local, options.elements, options.order, options.rounds)?;
        println!("{HEADER}");
        for (part, measure) in measurements {
            let result = measure(&mut testbed);
            testbed.ensure_running().and(result).with_context(|| format!("part {part:?}"))?;
        }
    }
    if options.only.contains(&Part::Capacity) {
        capacity::run(launcher, 10 * options.elements, options.order)?;
    }
    Ok(())
}

type Measurement = fn(&mut Testbed) -> Result<()>;

impl Part {
    /// Returns `None` if the part needs its own cluster.
    fn measurement(self) -> Option<Measurement> {
        Some(match self {
            Part::Rows => copies::rows,
            Part::Log => commands::log_bytes,
            Part::Fill => throughput::fill,
            Part::Latency => commands::element_latency,
            Part::Keys => commands::key_latency,
            Part::Increment => copies::increment,
            Part::Rate => throughput::rate,
            Part::Delete => deletion::run,
            Part::Capacity => return None,
        })
    }
}
