//! The command line of `kvbench large`.

use std::path::PathBuf;

use clap::value_parser;

use crate::request::parse_records;

#[derive(Clone, Debug, clap::Args)]
pub struct LargeOptions {
    /// Workloads to run, in this order.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "new-keys,overwrites,gets")]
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
    /// Keeps the loaded data in this directory. Each run measures a copy, and loads only what is missing.
    #[arg(long, value_name = "DIRECTORY")]
    pub keep: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Batches of 500 random new keys, relative to an empty store.
    NewKeys,
    /// Batches of 500 random existing keys, relative to a store of 100,000 records.
    Overwrites,
    /// Linearizable gets of random keys, relative to a store of 100,000 records.
    Gets,
}
