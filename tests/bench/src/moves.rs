//! `kvbench moves`: measures the duration of a move between shards, and the pause of writes.

mod pause;
mod shards;

use std::time::{Duration, Instant};

use anyhow::Result;

use self::shards::TwoShards;
use crate::{
    cluster::wait_idle,
    launcher::Launcher,
    load::LoadMode,
    request::{KeyPattern, Operation, Template, parse_records},
};

#[derive(Clone, Debug, clap::Args)]
pub struct MoveOptions {
    /// Parts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "pause,large")]
    only: Vec<Part>,
    /// Number of moves whose pause is measured.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    moves: u32,
    /// Writes per second during those moves.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    rate: u32,
    /// Number of records of the large tenant.
    #[arg(long, default_value = "1,000,000", value_parser = parse_records)]
    records: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// The longest wait of a write during each move.
    Pause,
    /// Duration of the move of a large tenant, with records of 256 bytes.
    Large,
}

/// Runs the parts in order, each on new shards of three members.
pub fn run(launcher: &Launcher, options: &MoveOptions) -> Result<()> {
    for part in &options.only {
        let shards = TwoShards::start(launcher)?;
        match part {
            Part::Pause => pause::run(&shards, options.rate, options.moves)?,
            Part::Large => move_large(&shards, options.records)?,
        }
    }
    Ok(())
}

/// Writes the records, prints the duration of their move, and reads a sample at the destination.
fn move_large(shards: &TwoShards, records: usize) -> Result<()> {
    let batches = Template::large_batches(&shards.tenant()).with_keys(KeyPattern::Sorted, records);
    shards.load(0, batches, 4, LoadMode::EachKey)?;
    let members: Vec<_> = shards.members().iter().filter_map(|member| member.process.as_ref()).collect();
    wait_idle(&members, Duration::from_secs(20))?;

    let started = Instant::now();
    shards.move_tenant(1)?;
    println!("move of {records} records: {:.1} s", started.elapsed().as_secs_f64());

    let gets = Template::kvfleet(Operation::Gets, &shards.tenant(), 1).with_keys(KeyPattern::Existing, records);
    let mode = LoadMode::Timed {
        warm_up: Duration::ZERO,
        duration: Duration::from_millis(500),
    };
    shards.load(1, gets, 16, mode)
}
