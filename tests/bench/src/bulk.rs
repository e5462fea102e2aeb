//! `kvbench bulk`: compares restores, moves and sorted imports with those of another build, and a large unsorted import with a small one.
//!
//! Every measurement starts new shards of three members, so that none inherits the background work of another.

use std::{
    fs::File,
    io::{BufWriter, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};

use crate::{
    backup,
    cluster::{System, temp_dir},
    kvfleet::{self, OTHER},
    launcher::Launcher,
    moves,
    neighbours::transfer,
    request::{VALUE_BYTES, parse_records},
    target::{self, Comparison, Target},
    workload::median,
};

#[derive(Clone, Debug, clap::Args)]
pub struct BulkOptions {
    /// Parts to run.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "restore,move,sorted-import,unsorted-import"
    )]
    pub only: Vec<Part>,
    /// Number of records of 256 bytes, at most 10,000,000.
    #[arg(long, default_value = "1,000,000", value_parser = parse_records)]
    pub records: usize,
    /// Number of rounds. The median is reported.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// Path of `kvbackup`. Default: next to this binary.
    #[arg(long, env = "KVBACKUP")]
    pub kvbackup: Option<PathBuf>,
    /// The `kvnode` to compare with. Its `kvbackup` must be next to it.
    #[arg(long, value_name = "KVNODE")]
    pub baseline: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// A restore in place from a local repository.
    Restore,
    /// A move to an empty shard.
    Move,
    /// An import in key order.
    SortedImport,
    /// An import of three times --records in random order, relative to one of a tenth of that size.
    UnsortedImport,
}

/// The programs of one version.
struct Build {
    launcher: Launcher,
    kvbackup: PathBuf,
}

/// Runs the parts in order, and prints the row of each when it ends.
pub fn run(launcher: &Launcher, options: &BulkOptions) -> Result<()> {
    let records = options.records;
    ensure!(records <= 10_000_000, "--records must be at most 10,000,000");
    let current = Build {
        launcher: launcher.clone(),
        kvbackup: options
            .kvbackup
            .clone()
            .unwrap_or(std::env::current_exe()?.with_file_name("kvbackup")),
    };
    let baseline = options.baseline.as_ref().map(|kvnode| Build {
        launcher: Launcher {
            kvnode: Some(kvnode.clone()),
            ..launcher.clone()
        },
        kvbackup: kvnode.with_file_name("kvbackup"),
    });
    if options.only.iter().any(|part| matches!(part, Part::Restore | Part::Move)) {
        for Build { kvbackup, .. } in baseline.iter().chain([&current]) {
            ensure!(kvbackup.is_file(), "{} is missing: build it", kvbackup.display());
        }
    }
    let compare = |name: &str, target, time: &dyn Fn(&Build) -> Result<f64>| {
        let load = &format!("{name} of {records} records");
        let rate = |build| anyhow::Ok(records as f64 / time(build)?);
        let Some(baseline) = &baseline else {
            let rates = (0..options.rounds).map(|_| rate(&current)).collect::<Result<_>>()?;
            return Ok(format!("| {load} | | records/s | {:.0} | | | | |", median(rates)));
        };
        let row = Comparison {
            load,
            baseline: "`--baseline`",
            metric: "records/s",
            target,
        };
        measure_rounds(&row, options.rounds, || Ok((rate(&current)?, rate(baseline)?)))
    };
    let directory = temp_dir(&launcher.directory()?, "imports")?;
    let faster = Some(Target::AtLeast(3.0));
    println!("{}", target::HEADER);
    for part in &options.only {
        let row = match part {
            Part::Restore => compare("restore", faster, &|build| {
                backup::time_restore(&build.launcher, &build.kvbackup, records)
            })?,
            Part::Move => compare("move", faster, &|build| moves::time_move(&build.launcher, &build.kvbackup, records))?,
            Part::SortedImport => {
                let file = ImportFile::write(directory.path(), (0..records).collect())?;
                compare("sorted import", None, &|build| file.time_import(&build.launcher))?
            }
            Part::UnsortedImport => compare_unsorted_imports(launcher, directory.path(), options)?,
        };
        println!("{row}");
    }
    Ok(())
}

fn compare_unsorted_imports(launcher: &Launcher, directory: &Path, options: &BulkOptions) -> Result<String> {
    let shuffled = |records| {
        let mut keys: Vec<_> = (0..records).collect();
        fastrand::shuffle(&mut keys);
        ImportFile::write(directory, keys)
    };
    let large = shuffled(3 * options.records)?;
    let small = shuffled(large.records / 10)?;
    let row = Comparison {
        load: &format!("unsorted import of {} records", large.records),
        baseline: &format!("{} records", small.records),
        metric: "seconds",
        target: Some(Target::AtMost(12.0)),
    };
    measure_rounds(&row, options.rounds, || {
        Ok((large.time_import(launcher)?, small.time_import(launcher)?))
    })
}

/// Renders a row from rounds that each return a value and its baseline.
fn measure_rounds(row: &Comparison<'_>, rounds: u32, round: impl Fn() -> Result<(f64, f64)>) -> Result<String> {
    let print = |(value, baseline): &(f64, f64)| eprintln!("{}: {value:.1} {}, baseline {baseline:.1}", row.load, row.metric);
    let rounds: Vec<_> = (0..rounds).map(|_| round().inspect(print)).collect::<Result<_>>()?;
    Ok(row.render_medians(&rounds))
}

struct ImportFile {
    path: PathBuf,
    records: usize,
}

impl ImportFile {
    fn write(directory: &Path, keys: Vec<usize>) -> Result<Self> {
        let records = keys.len();
        let path = directory.join(format!("{records}.ndjson"));
        let mut lines = BufWriter::new(File::create(&path)?);
        let mut rng = fastrand::Rng::new();
        let mut value = [0; VALUE_BYTES];
        for key in keys {
            rng.fill(&mut value);
            writeln!(lines, r#"{{"key":"{key:08}","value_base64":"{}"}}"#, STANDARD.encode(value))?;
        }
        // Otherwise the kernel would write the file during a measurement.
        lines.into_inner()?.sync_all()?;
        Ok(ImportFile { path, records })
    }

    /// Imports the file into a new cluster in one request, and returns the seconds that it took.
    fn time_import(&self, launcher: &Launcher) -> Result<f64> {
        let cluster = launcher.start(System::Kvfleet, 3)?;
        let token = kvfleet::token(&cluster, OTHER)?;
        // The tenant that probed the cluster must not count as active, or the import would use small batches.
        std::thread::sleep(std::time::Duration::from_secs(2));
        cluster.wait_idle()?;
        let started = Instant::now();
        transfer::import(TcpStream::connect(cluster.address)?, &token, &self.path, self.records)?;
        Ok(started.elapsed().as_secs_f64())
    }
}
