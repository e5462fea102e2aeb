//! `kvbench`: one point of the benchmark, or all of it (`make bench`).
//!
//!     cargo build --release -p kvfleet-node --bin kvnode && cargo build --release -p kvfleet-bench --bin kvbench
//!     target/release/kvbench puts --connections 64 --seconds 5 --system kvfleet

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand};
use kvfleet_bench::{
    bare, beside,
    cluster::System,
    feeds,
    kvfleet::Tenant,
    migration, neighbours,
    point::{self, Shape},
    programs::Programs,
    request::Operation,
    suite::{self, Plan},
};
use serde_json::Value;

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Durable writes.
    Puts(Single),
    /// Linearizable reads.
    Gets(Single),
    /// Reads of what the asked member has.
    Any(Single),
    /// Reads by the leader's lease (kvfleet).
    Leader(Single),
    /// Writes that every member holds before they are acknowledged (kvfleet).
    PutsEverywhere(Single),
    /// A hundred durable writes in each request.
    Batches(Single),
    /// PATCH of records that exist (kvfleet).
    Updates(Single),
    /// One more on a counter (kvfleet).
    Counts(Single),
    /// A push, then a pop, on lists of 10 elements (kvfleet).
    #[command(name = "lists-of-10")]
    ListsOf10(Single),
    /// The same on lists of 1,000.
    #[command(name = "lists-of-1000")]
    ListsOf1000(Single),
    /// The same on lists of almost 100,000.
    #[command(name = "lists-of-100000")]
    ListsOf100000(Single),
    /// Deletions of records that exist, each once (kvfleet).
    Deletes(Single),
    /// What tenants cost each other, a hot key, and moving a million records.
    Neighbours(Neighbours),
    /// `kvnode` programs against the first of them, in short turns.
    Beside(Beside),
    /// What feeds of changes cost (kvfleet).
    Feeds(Feeds),
    /// Time and memory of the migration from release 0.1.0.
    Migration(migration::Plan),
    /// Everything, as `make bench`.
    All(All),
    /// The handler that is the ceiling of reads.
    #[command(name = bare::COMMAND, hide = true)]
    ServeBare { port: u16 },
}

#[derive(Args)]
struct Single {
    /// Connections, each with one request at a time.
    #[arg(long, default_value_t = 64)]
    connections: usize,
    /// Seconds that are counted.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Seconds of load before, not counted.
    #[arg(long, default_value_t = 1)]
    warm_up: u64,
    /// The system to load; it is started for the run.
    #[arg(long, value_enum, default_value = "kvfleet")]
    system: System,
    /// Members of it.
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// kvfleet with a tenant that is a full cache: each put evicts.
    #[arg(long, conflicts_with = "system")]
    full_cache: bool,
    /// How often to measure, on the same members.
    #[arg(long, default_value_t = 1)]
    runs: u32,
    /// Different keys.
    #[arg(long, default_value_t = 100_000)]
    keys: usize,
    /// Threads of the load.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    #[command(flatten)]
    programs: Programs,
}

#[derive(Args)]
struct Beside {
    /// What is asked.
    #[arg(value_enum)]
    operation: Operation,
    /// The programs; the others are compared with the first.
    #[arg(required = true, num_args = 2..)]
    kvnodes: Vec<PathBuf>,
    /// Connections, each with one request at a time.
    #[arg(long, default_value_t = 64)]
    connections: usize,
    /// Turns of 0.7 s for each program.
    #[arg(long, default_value_t = 20)]
    turns: usize,
    /// The disk under test; unless set, the one of this program.
    #[arg(long)]
    directory: Option<PathBuf>,
}

#[derive(Args)]
struct Feeds {
    #[command(flatten)]
    plan: feeds::Plan,
    #[command(flatten)]
    programs: Programs,
}

#[derive(Args)]
struct Neighbours {
    #[command(flatten)]
    plan: neighbours::Plan,
    #[command(flatten)]
    programs: Programs,
}

#[derive(Args)]
struct All {
    #[command(flatten)]
    plan: Plan,
    #[command(flatten)]
    programs: Programs,
    /// What `cargo bench --bench log` wrote.
    #[arg(long)]
    log: Option<PathBuf>,
    /// What `cargo bench --bench reads` wrote.
    #[arg(long)]
    point_reads: Option<PathBuf>,
    /// Where the figures go, as JSON.
    #[arg(long, default_value = "target/bench.json")]
    output: PathBuf,
}

fn main() -> Result<()> {
    match Arguments::parse().command {
        Command::Puts(single) => run(&single, Operation::Puts),
        Command::Gets(single) => run(&single, Operation::Gets),
        Command::Any(single) => run(&single, Operation::Any),
        Command::Leader(single) => run(&single, Operation::Leader),
        Command::PutsEverywhere(single) => run(&single, Operation::PutsEverywhere),
        Command::Batches(single) => run(&single, Operation::Batches),
        Command::Updates(single) => run(&single, Operation::Updates),
        Command::Counts(single) => run(&single, Operation::Counts),
        Command::ListsOf10(single) => run(&single, Operation::ListsOf10),
        Command::ListsOf1000(single) => run(&single, Operation::ListsOf1000),
        Command::ListsOf100000(single) => run(&single, Operation::ListsOf100000),
        Command::Deletes(single) => run(&single, Operation::Deletes),
        Command::Neighbours(Neighbours { programs, plan }) => neighbours::run(&programs, &plan),
        Command::Beside(beside) => compare(beside),
        Command::Feeds(wanted) => {
            println!("{}", feeds::run(&wanted.programs, &wanted.plan)?);
            Ok(())
        }
        Command::Migration(plan) => migration::run(&plan),
        Command::All(all) => everything(&all),
        Command::ServeBare { port } => bare::serve(port),
    }
}

fn run(single: &Single, operation: Operation) -> Result<()> {
    let programs = &single.programs;
    let mut cluster = match single.full_cache {
        true => programs.start_kvfleet(programs.directory.as_deref(), single.members, Tenant::FullCache)?,
        false => programs.start(single.system, single.members)?,
    };
    if single.full_cache {
        point::fill(&mut cluster, single.keys)?;
        cluster.rest()?;
    } else {
        point::prepare(&mut cluster, operation, single.keys)?;
    }
    let shape = Shape {
        operation,
        connections: single.connections,
        threads: single.threads,
        keys: single.keys,
        warm_up: Duration::from_secs(single.warm_up),
        counted: Duration::from_secs(single.seconds),
    };
    for _ in 0..single.runs {
        let figures = point::measure(&mut cluster, &shape)?;
        println!("{} {operation:?} at {}: {figures}", single.system.name(), single.connections);
    }
    Ok(())
}

fn compare(beside: Beside) -> Result<()> {
    let Beside {
        operation,
        kvnodes,
        connections,
        turns,
        directory,
    } = beside;
    let shape = Shape {
        operation,
        connections,
        threads: 2,
        keys: 100_000,
        warm_up: Duration::from_millis(100),
        counted: Duration::from_millis(700),
    };
    let common = Programs {
        kvnode: None,
        etcd: None,
        directory,
    };
    for one in beside::compare(&common, &kvnodes, &shape, turns)? {
        let cpu = one.figures.members_cpu() * 1e3;
        println!(
            "{}: {:.0}/s, p99 {:.1} ms, {cpu:.0} µs of CPU; of the first: rate {}, p99 {}, CPU {}",
            one.program.display(),
            one.figures.rate,
            one.figures.p99_ms,
            one.rate,
            one.p99,
            one.cpu
        );
    }
    Ok(())
}

fn everything(all: &All) -> Result<()> {
    let read = |path: &Path| -> Result<Value> {
        Ok(serde_json::from_slice(
            &fs::read(path).with_context(|| format!("cannot read {}", path.display()))?,
        )?)
    };
    // Read first: a wrong path should not cost the run.
    let log = all.log.as_deref().map(read).transpose()?;
    let point_reads = all.point_reads.as_deref().map(read).transpose()?;
    let mut report = suite::run(&all.programs, &all.plan)?;
    report.log = log;
    report.point_reads = point_reads;
    fs::write(&all.output, serde_json::to_string_pretty(&report)?).with_context(|| format!("cannot write {}", all.output.display()))?;
    println!("{report}");
    Ok(())
}
