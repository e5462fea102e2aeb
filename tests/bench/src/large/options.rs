//! The command line of `kvbench large`.

use std::path::PathBuf;

use clap::value_parser;

use crate::request::parse_records;

#[derive(Clone, Debug, clap::Args)]
pub struct LargeOptions {
    /// Workloads to run, in this order.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "new-keys,neighbour,overwrites,gets")]
    pub only: Vec<Part>,
    /// Number of records of 256 bytes.
    #[arg(long, default_value = "10,000,000", value_parser = parse_records)]
    pub records: usize,
    /// Memory limit of each member, including its page cache.
    #[arg(long, default_value_t = 1_024, value_parser = value_parser!(u32).range(320..))]
    pub memory_mib: u32,
    /// Variants: the minimum duration of a read that misses the page cache. 0 is the disk's own speed.
    #[arg(long, value_delimiter = ',', default_value = "0,1", value_parser = value_parser!(u64).range(..=100))]
    pub read_ms: Vec<u64>,
    /// Number of rounds. The median is reported.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// Duration of each measurement in seconds. A warm-up of a fifth of that comes first.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=3_600))]
    pub seconds: u64,
    /// Number of clients that send batches.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u16).range(1..))]
    pub writers: u16,
    /// Number of clients that send gets.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u16).range(1..))]
    pub readers: u16,
    /// Keeps kvfleet's loaded data in this directory. Each run measures a copy, and loads only what is missing.
    #[arg(long, value_name = "DIRECTORY")]
    pub keep: Option<PathBuf>,
    /// Also measures this `kvnode`, on its own data.
    #[arg(long, value_name = "KVNODE")]
    pub baseline: Option<PathBuf>,
    /// Also measures etcd, with this memory limit. etcd keeps all keys in memory, so it may need more than kvfleet.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    pub etcd_memory_mib: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Batches of 500 random new keys, relative to an empty store.
    NewKeys,
    /// A light tenant's p99 beside those batches, relative to its p99 alone (kvfleet).
    Neighbour,
    /// Batches of 500 random existing keys, relative to a store of 100,000 records.
    Overwrites,
    /// Linearizable gets of random keys, relative to a store of 100,000 records.
    Gets,
}
