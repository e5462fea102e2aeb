//! `kvbench`: runs a single benchmark, or the whole suite. `make bench ARGS='puts --connections 64'` builds and runs it.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand};
use kvfleet_bench::{
    access, backup, bare,
    cluster::System,
    collections, compare, isolation,
    kvfleet::TenantKind,
    large,
    launcher::Launcher,
    moves,
    peers::{self, PeerOptions},
    redis_port,
    request::Operation,
    slow_flushes,
    steal::CpuTime,
    suite::{self, SuiteOptions},
    workload::{self, Workload},
    zones,
};

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Add this many milliseconds to every flush of every system, as on a cloud volume. Default: 2 for `zones`, otherwise 0.
    #[arg(long, global = true)]
    flush_ms: Option<u32>,
}

#[derive(Subcommand)]
enum Command {
    /// Durable writes.
    Puts(SingleArgs),
    /// Linearizable reads.
    Gets(SingleArgs),
    /// Reads from the local state of the member (`consistency=any`).
    Any(SingleArgs),
    /// Reads under the leader's lease (kvfleet).
    Leader(SingleArgs),
    /// Writes that are acknowledged only once every member has them (kvfleet).
    PutsEverywhere(SingleArgs),
    /// Batches of 100 durable writes.
    Batches(SingleArgs),
    /// Pops at the head of lists (kvfleet).
    Pops(SingleArgs),
    /// Latency of a light tenant beside each kind of busy neighbour, and the share of its rate that the neighbour keeps.
    Isolation(WithLauncher<isolation::IsolationOptions>),
    /// Cost of TLS, of passwords and of a flood of logins (kvfleet).
    Access(WithLauncher<access::AccessOptions>),
    /// Time and memory of a backup and a restore (kvfleet).
    Backup(WithLauncher<backup::BackupOptions>),
    /// Duration of a move between shards, and its pause of writes (kvfleet).
    Moves(WithLauncher<moves::MoveOptions>),
    /// Compare `kvnode` binaries with the first one, in short alternating rounds.
    Commits(CommitsArgs),
    /// Compare kvfleet with etcd, Redis and a bare HTTP handler, and the ratios with their targets.
    Compare(WithLauncher<PeerOptions>),
    /// Compare kvfleet's Redis port with Redis and Kvrocks, and measure its latency beside other loads.
    Redis(WithLauncher<redis_port::RedisOptions>),
    /// Compare large Redis collections with small ones and with strings, and the ratios with their targets.
    Collections(WithLauncher<collections::CollectionOptions>),
    /// Compare a member whose data exceeds its memory with one whose data is cached (needs root).
    Large(WithLauncher<large::LargeOptions>),
    /// Latency and rate with a delay between the members, beside etcd and Redis, and the ratios with their targets (needs root).
    Zones(WithLauncher<zones::ZoneOptions>),
    /// The whole suite, which `make bench` runs by default.
    All(All),
    /// Run the baseline HTTP server.
    #[command(name = bare::COMMAND, hide = true)]
    ServeBare { port: u16 },
}

#[derive(Args)]
struct SingleArgs {
    /// Number of clients, each with one request in flight.
    #[arg(long, default_value_t = 64)]
    connections: usize,
    /// Duration of the measurement in seconds.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Duration of the warm-up in seconds.
    #[arg(long, default_value_t = 1)]
    warm_up: u64,
    /// System to start and measure.
    #[arg(long, value_enum, default_value = "kvfleet")]
    system: System,
    /// Number of members.
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// Use a kvfleet tenant that is a full cache, so that each put evicts a record.
    #[arg(long, conflicts_with = "system")]
    full_cache: bool,
    /// Send `Idempotency-Key` and `KV-Sequence` with each request, as kvfleet's clients do.
    #[arg(long, conflicts_with = "system")]
    sequences: bool,
    /// Number of measurements on the same cluster.
    #[arg(long, default_value_t = 1)]
    runs: u32,
    /// Number of distinct keys.
    #[arg(long, default_value_t = 100_000)]
    keys: usize,
    /// Number of load generator threads.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    #[command(flatten)]
    launcher: Launcher,
}

#[derive(Args)]
struct CommitsArgs {
    /// Operation to measure.
    #[arg(value_enum)]
    operation: Operation,
    /// The `kvnode` binaries to compare. The first is the baseline.
    #[arg(required = true, num_args = 2..)]
    kvnodes: Vec<PathBuf>,
    /// API that receives the load.
    #[arg(long, value_enum, default_value = "rest")]
    api: compare::Api,
    /// Number of connections, each with one request in flight.
    #[arg(long, default_value_t = 64)]
    connections: usize,
    /// Number of rounds. Each loads every binary for 0.7 s.
    #[arg(long, default_value_t = 20)]
    rounds: usize,
    /// Number of distinct keys.
    #[arg(long, default_value_t = 100_000)]
    keys: usize,
    /// Directory on the disk under test. Default: the directory of this binary.
    #[arg(long)]
    directory: Option<PathBuf>,
}

#[derive(Args)]
struct WithLauncher<T: Args> {
    #[command(flatten)]
    options: T,
    #[command(flatten)]
    launcher: Launcher,
}

#[derive(Args)]
struct All {
    #[command(flatten)]
    options: SuiteOptions,
    #[command(flatten)]
    launcher: Launcher,
    /// Path of the JSON report.
    #[arg(long, default_value = "target/bench.json")]
    output: PathBuf,
}

fn main() -> Result<()> {
    let Arguments { command, flush_ms } = Arguments::parse();
    let second_run = match &command {
        Command::Zones(args) => zones::sandbox::run_again(&args.launcher, flush_ms.unwrap_or(zones::FLUSH_MS))?,
        _ => slow_flushes::run_again(flush_ms.unwrap_or(0))?,
    };
    if let Some(status) = second_run {
        std::process::exit(status.code().unwrap_or(1));
    }

    let start = CpuTime::now()?;
    run_command(command)?;
    if let Some(warning) = CpuTime::now()?.warning_since(&start) {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

fn run_command(command: Command) -> Result<()> {
    match command {
        Command::Puts(args) => run(&args, Operation::Puts),
        Command::Gets(args) => run(&args, Operation::Gets),
        Command::Any(args) => run(&args, Operation::Any),
        Command::Leader(args) => run(&args, Operation::Leader),
        Command::PutsEverywhere(args) => run(&args, Operation::PutsEverywhere),
        Command::Batches(args) => run(&args, Operation::Batches),
        Command::Pops(args) => run(&args, Operation::Pops),
        Command::Isolation(WithLauncher { launcher, options }) => isolation::run(&launcher, &options),
        Command::Access(WithLauncher { launcher, options }) => access::run(&launcher, &options),
        Command::Backup(WithLauncher { launcher, options }) => backup::run(&launcher, &options),
        Command::Moves(WithLauncher { launcher, options }) => moves::run(&launcher, &options),
        Command::Commits(args) => compare_commits(args),
        Command::Compare(WithLauncher { launcher, options }) => {
            println!("{}", peers::measure(&mut peers::start(&launcher, &options)?, &options)?);
            Ok(())
        }
        Command::Redis(WithLauncher { launcher, options }) => redis_port::run(&launcher, &options),
        Command::Collections(WithLauncher { launcher, options }) => collections::run(&launcher, &options),
        Command::Large(WithLauncher { launcher, options }) => large::run(&launcher, &options),
        Command::Zones(WithLauncher { launcher, options }) => zones::run(&launcher, &options),
        Command::All(all) => run_suite(&all),
        Command::ServeBare { port } => bare::serve(port),
    }
}

fn run(args: &SingleArgs, operation: Operation) -> Result<()> {
    let launcher = &args.launcher;
    let mut cluster = if args.full_cache {
        launcher.start_kvfleet(args.members, TenantKind::FullCache, "")?.0
    } else {
        launcher.start(args.system, args.members)?
    };
    if args.full_cache {
        workload::fill(&mut cluster, args.keys)?;
        cluster.wait_idle()?;
    } else {
        workload::prepare(&mut cluster, operation, args.keys)?;
    }
    let workload = Workload {
        operation,
        connections: args.connections,
        threads: args.threads,
        keys: args.keys,
        warm_up: Duration::from_secs(args.warm_up),
        duration: Duration::from_secs(args.seconds),
        has_sequences: args.sequences,
    };
    for _ in 0..args.runs {
        let stats = workload::measure(&mut cluster, &workload)?;
        println!("{} {operation:?} at {}: {stats}", args.system.name(), args.connections);
    }
    Ok(())
}

fn compare_commits(args: CommitsArgs) -> Result<()> {
    let workload = Workload {
        operation: args.operation,
        connections: args.connections,
        threads: 2,
        keys: args.keys,
        warm_up: Duration::from_millis(100),
        duration: Duration::from_millis(700),
        has_sequences: false,
    };
    let launcher = Launcher {
        directory: args.directory,
        ..Launcher::default()
    };
    for result in compare::run(&launcher, &args.kvnodes, &workload, args.api, args.rounds)? {
        let cpu = result.stats.members_cpu() * 1e3;
        println!(
            "{}: {:.0}/s, p99 {:.1} ms, {cpu:.0} µs of CPU; relative to the first: rate {}, p99 {}, CPU {}",
            result.binary.display(),
            result.stats.rate,
            result.stats.p99_ms,
            result.rate,
            result.p99,
            result.cpu
        );
    }
    Ok(())
}

fn run_suite(all: &All) -> Result<()> {
    let report = suite::run(&all.launcher, &all.options)?;
    fs::write(&all.output, serde_json::to_string_pretty(&report)?).with_context(|| format!("cannot write {}", all.output.display()))?;
    println!("{report}");
    Ok(())
}
