//! Test harness: runs a test on a cluster, and verifies convergence and linearizability at its end.

use std::time::{Duration, Instant};

use anyhow::Context;
use kvfleet_sync::locked::RwLocked;

use crate::{
    fault_cluster::{FaultCluster, FaultSpec},
    history::{OpResult, Recorder, read_all},
    linearizability::Request,
    time_limit,
};

/// Benchmark limit for the members to converge after the last fault is healed.
pub const CONVERGENCE_LIMIT: Duration = Duration::from_secs(10);
pub const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// Benchmark limit for checking one history.
const CHECKER_LIMIT: Duration = Duration::from_secs(60);

/// Held for reading by tests that share the machine, and for writing by a test that needs it alone.
static MACHINE: RwLocked<()> = RwLocked::new(());

/// Runs a test on its own runtime. The test's thread starts the processes, so that they live as long as that thread.
///
/// # Panics
/// If the test fails.
pub fn run<T>(test: impl Future<Output = anyhow::Result<T>>) -> T {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(test).unwrap_or_else(|error| panic!("{error:#}"))
}

/// Runs a test on a new cluster, whose logs are kept if the test fails. Other tests of the process may run concurrently, except in a
/// benchmark run.
///
/// # Panics
/// If the test fails or the cluster does not start.
pub fn on_cluster(spec: FaultSpec, test: impl AsyncFnOnce(&mut FaultCluster) -> anyhow::Result<()>) {
    share_machine(|| run_on_cluster(spec, test));
}

/// Like [`on_cluster`], for a test that starts its own processes.
///
/// # Panics
/// If the test fails.
pub fn run_shared(test: impl Future<Output = anyhow::Result<()>>) {
    share_machine(|| run(test));
}

fn share_machine(test: impl FnOnce()) {
    if time_limit::is_enforced() {
        let _exclusive = MACHINE.write();
        return test();
    }
    let _shared = MACHINE.read();
    test();
}

/// Like [`on_cluster`], but no other cluster of this process runs at the same time. For tests that saturate the disk or the CPU.
///
/// # Panics
/// If the test fails or the cluster does not start.
pub fn on_cluster_exclusive(spec: FaultSpec, test: impl AsyncFnOnce(&mut FaultCluster) -> anyhow::Result<()>) {
    let _exclusive = MACHINE.write();
    run_on_cluster(spec, test);
}

fn run_on_cluster(spec: FaultSpec, test: impl AsyncFnOnce(&mut FaultCluster) -> anyhow::Result<()>) {
    let started = Instant::now();
    run(async {
        let mut cluster = FaultCluster::start(spec).await?;
        test(&mut cluster).await?;
        cluster.finish();
        Ok(())
    });
    // The time that libtest reports would include the wait for the lock.
    let thread = std::thread::current();
    println!("{} ran for {:.1?}", thread.name().unwrap_or("the test"), started.elapsed());
}

/// Waits up to [`CONVERGENCE_TIMEOUT`] until all members have the same records under `prefix`. A benchmark run enforces `limit`.
pub async fn converge(cluster: &FaultCluster, prefix: &str, limit: Duration) -> anyhow::Result<()> {
    let took = cluster.converge(prefix, CONVERGENCE_TIMEOUT).await?;
    time_limit::check("convergence", took, limit);
    Ok(())
}

/// Verifies a run after all faults are healed, and prints a summary. The members must converge on the records under `prefix`, and the
/// history must be linearizable. Every key is first read through every member, so that even a write that was lost late is detected.
///
/// # Panics
/// If any check fails.
pub async fn verify(cluster: &mut FaultCluster, prefix: &str, recorder: &Recorder, label: &str) {
    let healed = async {
        cluster.wait_all_ready().await?;
        converge(cluster, prefix, CONVERGENCE_LIMIT).await?;
        for member in 0..cluster.size() {
            read_all(cluster, member, prefix, recorder)
                .await
                .with_context(|| format!("reading everything through member {member}"))?;
        }
        anyhow::Ok(())
    };
    healed.await.unwrap_or_else(|error| panic!("{label}: {error:#}"));
    verify_history(recorder, label);
}

/// Prints a summary of a history that ends with a read of every key.
///
/// # Panics
/// If a write is lost, or the history is not linearizable.
pub fn verify_history(recorder: &Recorder, label: &str) {
    let history = recorder.history();
    let started = Instant::now();
    let verdict = history.verify();
    let took = started.elapsed();
    let count = |filter: fn(&OpResult) -> bool| history.records.iter().filter(|record| filter(&record.result)).count();
    println!(
        "{label}: {} operations, {} of unknown outcome, {} without effect",
        history.records.len(),
        count(|result| *result == OpResult::Unknown),
        count(|result| *result == OpResult::NotApplied),
    );
    let lost = history.lost_writes();
    assert!(
        lost.is_empty(),
        "{label}: {} acknowledged writes that were never overwritten are lost; the first: {:?}",
        lost.len(),
        lost.first()
    );
    if let Err(reason) = verdict {
        panic!("{label}: not linearizable\n{reason}");
    }
    time_limit::check("linearizability check", took, CHECKER_LIMIT);
}

/// Counts the operations that match `filter` and have a definite result.
pub fn count_completed(recorder: &Recorder, filter: impl Fn(&Request) -> bool) -> usize {
    let history = recorder.history();
    let completed = history
        .records
        .iter()
        .filter(|record| !matches!(record.result, OpResult::NotApplied | OpResult::Unknown));
    completed.filter(|record| filter(&record.request)).count()
}
