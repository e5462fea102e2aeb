//! `kvbench backup`: measures the time and memory of a full copy and a restore, their effect on writes, and the writes that are lost with
//! the whole cluster.

mod latency;
mod loss;
mod program;

use std::{path::PathBuf, thread, time::Instant};

use anyhow::{Result, anyhow};

use self::program::Kvbackup;
use crate::{
    cluster::{Cluster, send_request},
    launcher::Launcher,
    request::{BATCH_SIZE, Operation},
};

const FILL_THREADS: usize = 4;

#[derive(Clone, Debug, clap::Args)]
pub struct BackupOptions {
    /// Parts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Part::Copy, Part::Latency, Part::Loss])]
    pub parts: Vec<Part>,
    /// Number of records of 256 bytes, at most 10,000,000.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1_000..=10_000_000))]
    pub records: u32,
    /// Number of rounds of each comparison, and of kills.
    #[arg(long, default_value_t = 4)]
    pub turns: usize,
    /// Path of `kvbackup`. Default: next to this binary.
    #[arg(long, env = "KVBACKUP")]
    pub kvbackup: Option<PathBuf>,
    /// An s3:// location, configured by the AWS_* variables. Default: a directory on the disk under test.
    #[arg(long)]
    pub repository: Option<String>,
    /// Encrypts the backup for this age recipient.
    #[arg(long, requires = "identity")]
    pub recipient: Option<String>,
    /// The file with the recipient's identity.
    #[arg(long, requires = "recipient")]
    pub identity: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Duration and peak memory of a full copy and of its restore.
    Copy,
    /// The p99 of another tenant's writes during a full copy, a continuous backup and a restore.
    Latency,
    /// The acknowledged writes that the backup lacks after all processes are killed.
    Loss,
}

/// Runs the parts on clusters of three members.
pub fn run(launcher: &Launcher, options: &BackupOptions) -> Result<()> {
    if options.parts.iter().any(|part| *part != Part::Loss) {
        let (mut cluster, group) = launcher.start_with_tenants("")?;
        let seconds = fill(&cluster, options.records as usize)?;
        println!("{} records written in batches: {seconds:.1} s", options.records);
        cluster.wait_idle()?;
        let kvbackup = Kvbackup::new(options, &cluster, &group)?;
        let full = kvbackup.agent(&["--once"])?.wait()?;
        if options.parts.contains(&Part::Copy) {
            println!(
                "full copy and fingerprint: {full}; {:.2} of the time of writing",
                full.seconds / seconds
            );
            let restore = kvbackup.restore()?.wait()?;
            println!("restore: {restore}; {:.2} of the time of writing", restore.seconds / seconds);
        }
        if options.parts.contains(&Part::Latency) {
            latency::run(&mut cluster, &kvbackup, options.turns)?;
        }
    }
    if options.parts.contains(&Part::Loss) {
        loss::run(launcher, options)?;
    }
    Ok(())
}

/// Writes the records of `acme`, and returns the seconds that it took.
fn fill(cluster: &Cluster, records: usize) -> Result<f64> {
    let (template, port, started) = (
        cluster.template(Operation::Batches, records),
        cluster.address.port(),
        Instant::now(),
    );
    thread::scope(|scope| {
        let writer = |thread: usize| {
            let (mut template, mut rng) = (template.clone(), fastrand::Rng::new());
            let mut firsts = (thread * BATCH_SIZE..records).step_by(FILL_THREADS * BATCH_SIZE);
            scope.spawn(move || firsts.try_for_each(|first| send_request(port, template.fill(first, &mut rng)).map(drop)))
        };
        let writers: Vec<_> = (0..FILL_THREADS).map(writer).collect();
        let mut results = writers.into_iter().map(thread::ScopedJoinHandle::join);
        results.try_for_each(|result| result.map_err(|_| anyhow!("a writer panicked"))?)
    })?;
    Ok(started.elapsed().as_secs_f64())
}
