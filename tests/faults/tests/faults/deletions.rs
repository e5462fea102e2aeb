//! Deletes a large tenant while another one writes. The members must stay within a small memory limit, and the other tenant's writes must
//! stay fast.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use kvfleet_api::tenant::DeleteMode;
use kvfleet_client::data::PutOptions;
use kvfleet_faults::{
    fault_cluster::{Consistency, Disks, FaultCluster, FaultSpec},
    harness,
    rng::{self, SeededRng},
    time_limit,
};
use kvfleet_harness::{
    cases,
    wait::{self, Progress},
};

use crate::{deleted_files::held_files, volumes::allocated};

const MIB: u64 = 1 << 20;
/// Timeout for steps that take seconds on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Benchmark limit for a write of the other tenant.
const WRITE_LIMIT: Duration = Duration::from_millis(100);
/// Number of clients of the other tenant, spread over the members.
const WRITERS: usize = 6;

/// Row count and value size of the deleted tenant, and the memory limit per member.
#[derive(Clone, Copy, Debug)]
struct Scenario {
    rows: u64,
    bytes: u64,
    memory: u64,
}

#[test]
#[ignore = "slow"]
fn deleting_a_tenant_with_1_mib_values_fits_in_memory_and_keeps_the_writes_of_another() {
    run_deletion(Scenario {
        rows: if cases::is_large() { 1_000 } else { 352 },
        bytes: MIB,
        memory: memory_limit(),
    });
}

#[test]
#[ignore = "slow"]
fn deleting_a_tenant_with_4_mib_values_fits_in_memory_and_keeps_the_writes_of_another() {
    run_deletion(Scenario {
        rows: if cases::is_large() { 1_001 } else { 88 },
        bytes: 4 * MIB,
        memory: memory_limit(),
    });
}

/// Less than the tenant's data, but enough for a member, whose bounds on bodies, frames, rows and memtables add up to almost this much.
fn memory_limit() -> u64 {
    if cases::is_large() { 512 * MIB } else { 320 * MIB }
}

fn run_deletion(scenario: Scenario) {
    let seed = rng::seed();
    println!("{scenario:?}: KVFLEET_SEED={seed}");
    let spec = FaultSpec {
        memory_limit: Some(scenario.memory),
        tenants: "- name: doomed\n  quota: {storage: 8Gi}\n  limits: {maxValueSize: 4Mi}\n  rateLimit: {requestsPerSecond: 1000000}\n"
            .to_owned(),
        ..FaultSpec::three(Disks::Shared)
    };
    harness::on_cluster_exclusive(spec, async |cluster| {
        let started = Instant::now();
        fill(cluster, scenario, seed).await?;
        println!("{scenario:?} written in {:.1?}", started.elapsed());

        let writers = Writers::start(cluster)?;
        writers.progress.wait_for(200).await?;
        writers.slowest.store(0, Ordering::Relaxed);
        let leader = cluster.leader().await?;
        let deleted = Instant::now();
        let admin = cluster.group.admin()?;
        let port = cluster.admin_port(leader);
        admin.delete_tenant(port, "doomed", "standalone", DeleteMode::Delete).await?;
        // The members reap the rows during these writes, 500 per step. The leader's log stops growing when they are done.
        writers.progress.wait_for(1_000).await?;
        if cases::is_large() {
            wait_for_freed_space(cluster, scenario).await?;
        }
        cluster.ensure_all_running()?;
        let (slowest, acked) = writers.stop().await?;
        wait_for_idle_log(cluster, leader).await?;
        let peaks = cluster.cgroups.iter().map(|cgroup| cgroup.peak());
        let peaks = peaks.collect::<Result<Vec<_>>>()?;
        println!(
            "deleted in {:.1?} during {} writes; peak memory {:?} MiB, including the page cache",
            deleted.elapsed(),
            acked.len(),
            peaks.iter().map(|peak| peak / MIB).collect::<Vec<_>>(),
        );
        assert_readable(cluster, &acked).await?;
        // A restart replays the same entries, which must also fit in the memory limit.
        for number in 0..cluster.size() {
            cluster.member(number).kill()?;
            cluster.start_member(number)?;
        }
        cluster.wait_all_ready().await?;
        harness::converge(cluster, "", Duration::from_secs(20)).await?;
        assert_readable(cluster, &acked).await?;
        time_limit::check("slowest write of the other tenant", slowest, WRITE_LIMIT);
        Ok(())
    });
}

/// Waits until every member has deleted 80% of the tenant's bytes, and has freed all deleted files.
async fn wait_for_freed_space(cluster: &mut FaultCluster, scenario: Scenario) -> Result<()> {
    for member in &mut cluster.members {
        let pid = member.process()?.id();
        wait::until(TIMEOUT, async || {
            // Frequent listings would delay the writers, which share the CPUs.
            tokio::time::sleep(Duration::from_millis(250)).await;
            let used = allocated(&member.data.join("sm"));
            ensure!(
                used <= scenario.rows * scenario.bytes / 5,
                "member {} uses {used} bytes",
                member.name
            );
            let is_freed = held_files(pid, &member.data)?.iter().all(|path| path.exists());
            ensure!(is_freed, "member {} holds deleted files", member.name);
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Waits until the log has not grown for a second, which means that the deletion is complete.
async fn wait_for_idle_log(cluster: &FaultCluster, member: usize) -> Result<()> {
    let started = Instant::now();
    let mut last = 0;
    let mut since = Instant::now();
    while since.elapsed() < Duration::from_secs(1) {
        ensure!(
            started.elapsed() < TIMEOUT,
            "timed out: the log still grows {TIMEOUT:?} after the last write"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
        let now = cluster.metrics(member).await.map_or(0, |metrics| metrics.last_log_index);
        if now != last {
            last = now;
            since = Instant::now();
        }
    }
    Ok(())
}

/// Fills the tenant with incompressible values through the leader.
async fn fill(cluster: &FaultCluster, scenario: Scenario, seed: u64) -> Result<()> {
    const CLIENTS: u64 = 4;
    let leader = cluster.leader().await?;
    let clients = (0..CLIENTS).map(|number| async move {
        let client = cluster.tenant_client("doomed", leader, Duration::from_secs(60)).await?;
        let value = SeededRng::new(seed).fork(number).bytes(scenario.bytes as usize);
        for row in (number..scenario.rows).step_by(CLIENTS as usize) {
            let key = format!("k{row:05}");
            let started = Instant::now();
            while let Err(error) = client.put(&key, value.clone(), &PutOptions::default()).await {
                ensure!(error.is_retryable() && started.elapsed() < TIMEOUT, "{key}: {error}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        anyhow::Ok(())
    });
    try_join_all(clients).await.map(drop)
}

/// Clients of the other tenant, each with its own keys.
#[derive(Default)]
struct Writers {
    progress: Arc<Progress>,
    /// Maximum write latency in microseconds.
    slowest: Arc<AtomicU64>,
    clients: Vec<tokio::task::JoinHandle<Result<BTreeMap<String, String>>>>,
}

impl Writers {
    fn start(cluster: &FaultCluster) -> Result<Self> {
        let mut writers = Writers::default();
        for number in 0..WRITERS {
            let client = cluster.client(number % cluster.size(), Duration::from_secs(30))?;
            let progress = Arc::clone(&writers.progress);
            let slowest = Arc::clone(&writers.slowest);
            writers.clients.push(tokio::spawn(async move {
                let mut acked = BTreeMap::new();
                for round in (0_u64..).take_while(|_| progress.is_running()) {
                    let key = format!("w{number}/{}", round % 50);
                    let value = format!("{round}");
                    let started = Instant::now();
                    // No retries: the deletion must not cause any write of this tenant to fail.
                    client
                        .put(&key, value.clone(), &PutOptions::default())
                        .await
                        .with_context(|| key.clone())?;
                    let took = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
                    slowest.fetch_max(took, Ordering::Relaxed);
                    progress.record();
                    acked.insert(key, value);
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                Ok(acked)
            }));
        }
        Ok(writers)
    }

    /// Stops the clients. Returns the maximum latency and the last acknowledged value of each key.
    async fn stop(self) -> Result<(Duration, BTreeMap<String, String>)> {
        self.progress.stop();
        let mut acked = BTreeMap::new();
        for client in self.clients {
            acked.append(&mut client.await??);
        }
        Ok((Duration::from_micros(self.slowest.load(Ordering::Relaxed)), acked))
    }
}

/// Checks that every member returns exactly the acknowledged records.
async fn assert_readable(cluster: &FaultCluster, acked: &BTreeMap<String, String>) -> Result<()> {
    for number in 0..cluster.size() {
        let found = cluster.values(number, "w", Consistency::Linearizable).await?;
        let found: BTreeMap<_, _> = found.into_iter().map(|(key, (value, _))| (key, value)).collect();
        ensure!(
            found == *acked,
            "member {number} has {} records, and {} were acknowledged",
            found.len(),
            acked.len()
        );
    }
    Ok(())
}
