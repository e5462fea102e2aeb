//! `kvbench backup`: measures the duration and the peak memory of a full copy and of its restore.

use std::{
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use kvfleet_harness::{cluster::Port, process::Process};

use crate::{
    cluster::{Cluster, send_request},
    kvfleet::TenantKind,
    launcher::Launcher,
    request::{BATCH_SIZE, Operation},
};

const FILL_THREADS: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Debug, clap::Args)]
pub struct BackupOptions {
    /// Number of records of 256 bytes, at most 10,000,000.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1_000..=10_000_000))]
    records: u32,
}

/// Backs up a cluster of three members to a directory, and restores `acme` in place.
pub fn run(launcher: &Launcher, options: &BackupOptions) -> Result<()> {
    let binary = launcher.kvbackup()?;
    let (cluster, group) = launcher.start_kvfleet(3, TenantKind::Store, "")?;
    fill(&cluster, options.records as usize)?;
    cluster.wait_idle()?;

    let directory = &group.directory;
    let restore = ["restore", "--tenant=acme", "--cluster-id", &group.id, "--overwrite", &group.id];
    for (title, role, arguments) in [
        ("full copy and fingerprint", "backup", &["run", "--once"][..]),
        ("restore", "transfer", &restore),
    ] {
        let mut command = Command::new(&binary);
        command.args(arguments).env("TMPDIR", directory);
        command.arg("--repository").arg(directory.join("repository"));
        command.arg("--certs").arg(directory.join("certs").join(role));
        command.args(cluster.member_addresses(Port::Admin).map(|address| format!("--member={address}")));
        let (seconds, peak_bytes) = wait(Process::start(&mut command, &directory.join("kvbackup.log"))?)?;
        println!("{title}: {seconds:.1} s, at most {} MiB", peak_bytes >> 20);
    }
    Ok(())
}

/// Waits for `kvbackup` to succeed, and returns its seconds and its peak resident bytes.
fn wait(mut process: Process) -> Result<(f64, u64)> {
    let started = Instant::now();
    let mut peak_bytes = None;
    loop {
        if let Some(status) = process.try_wait()? {
            ensure!(status.success(), "kvbackup failed:\n{}", process.log_tail());
            let peak_bytes = peak_bytes.context("kvbackup exited before its memory was read")?;
            return Ok((started.elapsed().as_secs_f64(), peak_bytes));
        }
        peak_bytes = process.usage().ok().map(|usage| usage.peak_resident).or(peak_bytes);
        thread::sleep(POLL_INTERVAL);
    }
}

/// Writes the records of `acme` in batches.
fn fill(cluster: &Cluster, records: usize) -> Result<()> {
    let template = cluster.template(Operation::Batches, records);
    let port = cluster.address.port();
    thread::scope(|scope| {
        let writer = |thread: usize| {
            let mut template = template.clone();
            let mut rng = fastrand::Rng::new();
            let mut firsts = (thread * BATCH_SIZE..records).step_by(FILL_THREADS * BATCH_SIZE);
            scope.spawn(move || firsts.try_for_each(|first| send_request(port, template.fill(first, &mut rng)).map(drop)))
        };
        let writers: Vec<_> = (0..FILL_THREADS).map(writer).collect();
        let mut results = writers.into_iter().map(thread::ScopedJoinHandle::join);
        results.try_for_each(|result| result.map_err(|_| anyhow!("a writer panicked"))?)
    })
}
