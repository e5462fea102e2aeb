//! `kvbench moves`: measures the duration of moves between shards, the pause of writes, and the latency afterwards.

mod latency;
mod pause;
mod testbed;

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::Result;
use kvfleet_harness::{mover::STEPS, shards::MoveStep};

use self::testbed::{TENANT, Testbed};
use crate::{
    cluster::wait_idle,
    launcher::Launcher,
    load::LoadMode,
    request::{KeyPattern, Operation, Template, TenantAuth},
};

/// Number of records of a small tenant.
const SMALL_RECORDS: usize = 100;

#[derive(Clone, Debug, clap::Args)]
pub struct MoveOptions {
    /// Parts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Part::Pause, Part::Kill, Part::Large, Part::Many, Part::Latency])]
    pub parts: Vec<Part>,
    /// Number of moves whose pause is measured.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub moves: u32,
    /// Writes per second during those moves and the kills.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    pub rate: u32,
    /// Number of kills, and of rounds of each latency comparison.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub rounds: u32,
    /// Number of records of the large tenant, at most 10,000,000.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub records: u32,
    /// Number of small tenants.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub tenants: u32,
    /// Path of `kvbackup`. Default: next to this binary.
    #[arg(long, env = "KVBACKUP")]
    pub kvbackup: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// The longest wait of a write during each move.
    Pause,
    /// The same, when the mover is killed while the tenant is frozen.
    Kill,
    /// Duration of the move of a large tenant, with records of 256 bytes.
    Large,
    /// Duration of the moves of many small tenants, with the requests that the operator sends.
    Many,
    /// Latency of a moved tenant relative to one that was created on its shard.
    Latency,
}

/// Runs the parts in order, each on new shards of three members.
pub fn run(launcher: &Launcher, options: &MoveOptions) -> Result<()> {
    let default = std::env::current_exe()?.with_file_name("kvbackup");
    let start = |tenants: &[Vec<String>]| Testbed::start(launcher, options.kvbackup.as_ref().unwrap_or(&default), tenants);
    let one_tenant = [vec![TENANT.to_owned()], Vec::new()];
    for part in &options.parts {
        match part {
            Part::Pause => pause::of_moves(&start(&one_tenant)?, options.rate, options.moves)?,
            Part::Kill => pause::of_kills(&start(&one_tenant)?, options.rate, options.rounds)?,
            Part::Large => move_large(&start(&one_tenant)?, options.records as usize)?,
            Part::Many => {
                let names: Vec<_> = (0..options.tenants).map(|number| format!("small-{number}")).collect();
                move_many(&start(&[names.clone(), Vec::new()])?, &names)?;
            }
            Part::Latency => latency::run(&start(&latency::tenants())?, options.rounds)?,
        }
    }
    Ok(())
}

fn move_large(testbed: &Testbed, records: usize) -> Result<()> {
    testbed.each_key(TENANT, 0, Operation::Puts, records)?;
    let started = Instant::now();
    let mut mover = testbed.mover(1)?;
    let mut steps = Vec::new();
    for step in STEPS {
        mover.wait_for(step)?;
        steps.push(format!("{step} {:.2}", started.elapsed().as_secs_f64()));
    }
    mover.finish()?;
    let seconds = started.elapsed().as_secs_f64();
    let steps = steps.join(", ");
    testbed.each_key(TENANT, 1, Operation::Gets, records)?;
    println!("move of {records} records: {seconds:.1} s (target: 1,000,000 in 90 s); seconds after each step: {steps}");
    Ok(())
}

/// Writes this many records to a new shard, and returns the seconds that their move takes. Then reads a sample at the destination.
pub(crate) fn time_move(launcher: &Launcher, kvbackup: &Path, records: usize) -> Result<f64> {
    let testbed = Testbed::start(launcher, kvbackup, &[vec![TENANT.to_owned()], Vec::new()])?;
    let cluster = &testbed.shards.cluster;
    let token = &cluster.group.token(TENANT)?;
    let batches = Template::large_batches(&TenantAuth { name: TENANT, token });
    testbed.load(0, batches.with_keys(KeyPattern::Sorted, records), 4, LoadMode::EachKey)?;
    let members: Vec<_> = cluster.members.iter().filter_map(|member| member.process.as_ref()).collect();
    wait_idle(&members, Duration::from_secs(20))?;

    let started = Instant::now();
    let mut mover = testbed.mover(1)?;
    STEPS.into_iter().try_for_each(|step| mover.wait_for(step))?;
    mover.finish()?;
    let seconds = started.elapsed().as_secs_f64();

    let gets = testbed
        .template(TENANT, Operation::Gets, 1)?
        .with_keys(KeyPattern::Existing, records);
    let mode = LoadMode::Timed {
        warm_up: Duration::ZERO,
        duration: Duration::from_millis(500),
    };
    testbed.load(1, gets, 16, mode)?;
    Ok(seconds)
}

fn move_many(testbed: &Testbed, names: &[String]) -> Result<()> {
    let each_key = |shard, operation| {
        names
            .iter()
            .try_for_each(|name| testbed.each_key(name, shard, operation, SMALL_RECORDS))
    };
    let send = |step| {
        names
            .iter()
            .try_for_each(|name| testbed.runtime.block_on(testbed.shards.step(0, name, name, step)))
    };
    each_key(0, Operation::Puts)?;
    let started = Instant::now();
    send(MoveStep::Begin { to: 1 })?;
    let mut mover = testbed.shards.mover(&["--pending"])?;
    names.iter().try_for_each(|_| mover.wait_for("commit"))?;
    send(MoveStep::Finish)?;
    let seconds = started.elapsed().as_secs_f64();
    let count = names.len();
    each_key(1, Operation::Gets)?;
    println!("moves of {count} tenants of {SMALL_RECORDS} records: {seconds:.1} s (target: 1,000 in 600 s)");
    Ok(())
}
