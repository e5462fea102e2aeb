//! `kvbench backup`: measures the time and memory of a full copy and a restore, their effect on writes, and the writes that are lost with
//! the whole cluster.

mod latency;
mod loss;
mod options;
mod program;

use std::{path::Path, thread, time::Instant};

use anyhow::{Result, anyhow};

pub use self::options::{BackupOptions, Part};
use self::program::Kvbackup;
use crate::{
    cluster::{Cluster, send_request},
    kvfleet::TenantKind,
    launcher::Launcher,
    request::{BATCH_SIZE, Operation},
};

const FILL_THREADS: usize = 4;

/// Runs the parts on clusters of three members.
pub fn run(launcher: &Launcher, options: &BackupOptions) -> Result<()> {
    if options.parts.iter().any(|part| *part != Part::Loss) {
        let (mut cluster, group) = launcher.start_kvfleet(3, TenantKind::Store, "")?;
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
            latency::run(&mut cluster, &kvbackup, options.rounds)?;
        }
    }
    if options.parts.contains(&Part::Loss) {
        loss::run(launcher, options)?;
    }
    Ok(())
}

/// Backs up this many records of a new cluster, and returns the seconds that their restore takes.
pub(crate) fn time_restore(launcher: &Launcher, kvbackup: &Path, records: usize) -> Result<f64> {
    let options = BackupOptions {
        kvbackup: Some(kvbackup.to_owned()),
        ..BackupOptions::default()
    };
    let (cluster, group) = launcher.start_kvfleet(3, TenantKind::Store, "")?;
    fill(&cluster, records)?;
    let kvbackup = Kvbackup::new(&options, &cluster, &group)?;
    kvbackup.agent(&["--once"])?.wait()?;
    cluster.wait_idle()?;
    Ok(kvbackup.restore()?.wait()?.seconds)
}

/// Writes the records of `acme`, and returns the seconds that it took.
fn fill(cluster: &Cluster, records: usize) -> Result<f64> {
    let template = cluster.template(Operation::Batches, records);
    let port = cluster.address.port();
    let started = Instant::now();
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
    })?;
    Ok(started.elapsed().as_secs_f64())
}
