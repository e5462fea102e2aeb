//! Pauses of the storage system or of a process. Neither is a broken disk, so no member exits. A leader that resumes after another was
//! elected must not serve stale reads.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvfleet_client::data::PutOptions;
use kvfleet_faults::{
    fault_cluster::{Consistency, Disks, FaultCluster, FaultSpec},
    harness,
    history::{Load, OpMix, Recorder, Workload},
    linearizability::Request,
    rng::{self, SeededRng},
};
use kvfleet_harness::{cases, wait};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Shorter than every pause in these tests.
const DISK_TIMEOUT: Duration = Duration::from_secs(4);

fn spec() -> FaultSpec {
    FaultSpec {
        arguments: vec![format!("--disk-timeout={}s", DISK_TIMEOUT.as_secs())],
        ..FaultSpec::three(Disks::Volumes)
    }
}

fn writers(cluster: &FaultCluster, recorder: &Recorder) -> Result<Load> {
    let workload = Workload {
        mix: OpMix::WRITES,
        ..Workload::mixed("paused")
    };
    Load::start(cluster, &workload, &SeededRng::new(rng::seed()), recorder)
}

async fn put(cluster: &FaultCluster, number: usize, key: &str) -> Result<()> {
    let client = cluster.client(number, Duration::from_secs(10))?;
    wait::until(TIMEOUT, async || {
        client.put(key, "v", &PutOptions::default()).await?;
        Ok(())
    })
    .await
}

/// Freezes all volumes, and checks during the whole pause that every member is ready and serves local reads.
async fn pause_all(cluster: &mut FaultCluster) -> Result<()> {
    let pause = Duration::from_secs(cases::scaled(6_u64).min(20));
    let leader = cluster.leader().await?;
    let client = cluster.client(leader, TIMEOUT)?;
    std::thread::scope(|scope| {
        let freezes: Vec<_> = cluster.volumes.iter().map(|volume| scope.spawn(|| volume.freeze())).collect();
        freezes.into_iter().try_for_each(|freeze| freeze.join().unwrap())
    })?;
    let write = tokio::spawn(async move { client.put("during", "v", &PutOptions::default()).await });
    let started = Instant::now();
    while started.elapsed() < pause {
        for number in 0..cluster.size() {
            let label = format!("member {number}, {:.1?} into the pause", started.elapsed());
            let found = cluster.values(number, "before", Consistency::Any).await.context(label.clone())?;
            ensure!(found.len() == 1, "{label}: read {found:?}");
            ensure!(
                cluster.metrics(number).await.is_none_or(|metrics| metrics.ready),
                "{label}: not ready"
            );
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.volumes.iter().try_for_each(|volume| volume.thaw())?;
    write.abort();
    for number in 0..cluster.size() {
        put(cluster, number, "after").await?;
    }
    cluster.ensure_all_running()
}

#[test]
fn members_survive_a_storage_pause_and_serve_local_reads() {
    harness::on_cluster(spec(), async |cluster| {
        put(cluster, 0, "before").await?;
        harness::converge(cluster, "before", harness::CONVERGENCE_LIMIT).await?;
        pause_all(cluster).await.context("idle")?;

        let recorder = Recorder::default();
        let mut load = writers(cluster, &recorder)?;
        load.wait_for(100).await?;
        pause_all(cluster).await.context("under load")?;
        load.wait_for(100).await?;
        load.stop().await?;
        harness::verify(cluster, "paused", &recorder, "a storage pause").await;
        Ok(())
    });
}

/// This happens when all volumes pause just after the leader's last flush has finished.
#[test]
fn followers_that_pause_together_stay_ready_although_the_leader_reports_no_hung_call() {
    harness::on_cluster(spec(), async |cluster| {
        put(cluster, 0, "before").await?;
        harness::converge(cluster, "before", harness::CONVERGENCE_LIMIT).await?;
        let leader = cluster.leader().await?;
        let followers = [(leader + 1) % 3, (leader + 2) % 3];
        followers.iter().try_for_each(|number| cluster.volumes[*number].freeze())?;
        let client = cluster.client(leader, TIMEOUT)?;
        let write = tokio::spawn(async move { client.put("during", "v", &PutOptions::default()).await });
        let started = Instant::now();
        while started.elapsed() < DISK_TIMEOUT + Duration::from_secs(2) {
            for number in followers {
                let is_ready = cluster.metrics(number).await.is_none_or(|metrics| metrics.ready);
                ensure!(is_ready, "member {number} is not ready {:.1?} into the pause", started.elapsed());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        followers.iter().try_for_each(|number| cluster.volumes[*number].thaw())?;
        write.abort();
        for number in 0..cluster.size() {
            put(cluster, number, "after").await?;
        }
        cluster.ensure_all_running()
    });
}

#[test]
fn member_exits_on_a_hung_disk_but_not_after_sigstop_during_a_flush() {
    harness::on_cluster(spec(), async |cluster| {
        let leader = cluster.leader().await?;
        let follower = (leader + 1) % 3;
        // The frozen volume keeps the flush in progress until the process has resumed.
        cluster.volumes[follower].freeze()?;
        put(cluster, leader, "flushed").await?;
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.member(follower).signal("STOP")?;
        tokio::time::sleep(DISK_TIMEOUT + Duration::from_secs(1)).await;
        cluster.member(follower).signal("CONT")?;
        tokio::time::sleep(Duration::from_millis(500)).await;
        cluster.volumes[follower].thaw()?;
        put(cluster, follower, "continued").await?;
        cluster.ensure_all_running()?;

        let leader = cluster.leader().await?;
        let follower = (leader + 1) % 3;
        cluster.volumes[follower].freeze()?;
        put(cluster, leader, "hung").await?;
        wait::until(TIMEOUT, async || {
            ensure!(
                cluster.member(follower).full_log().contains("the disk hangs"),
                "the follower keeps running"
            );
            Ok(())
        })
        .await
    });
}

const FREEZES_PER_HISTORY: usize = 10;
/// Timeout for the other members to elect a leader and accept writes.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn a_leader_that_was_stopped_serves_no_stale_read() {
    let freezes: usize = cases::count(3, 5);
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let seeds = rng::rounds("history", freezes.div_ceil(FREEZES_PER_HISTORY));
        for (done, seed) in (0..freezes).step_by(FREEZES_PER_HISTORY).zip(seeds) {
            run_history(cluster, seed, FREEZES_PER_HISTORY.min(freezes - done)).await?;
        }
        Ok(())
    });
}

async fn run_history(cluster: &mut FaultCluster, seed: u64, freezes: usize) -> Result<()> {
    let mut rng = SeededRng::new(seed);
    let recorder = Recorder::default();
    let prefix = format!("frozen-{seed}");
    // The readers' timeout outlasts the freeze. Their requests wait in the frozen process's sockets, and those responses are the ones that
    // could be stale.
    let readers = Workload {
        mix: OpMix::READS,
        timeout: Duration::from_secs(10),
        ..Workload::mixed(&prefix)
    };
    let writers = Workload {
        clients: 2,
        mix: OpMix {
            gets: 0,
            puts: 95,
            deletes: 5,
        },
        ..Workload::mixed(&prefix)
    };
    let mut readers = Load::start(cluster, &readers, &rng.fork(0), &recorder)?;
    let mut writers = Load::start(cluster, &writers, &rng.fork(1), &recorder)?;
    let mut replaced = 0;
    writers.wait_for(100).await?;
    for number in 0..freezes {
        let leader = cluster.leader().await?;
        cluster.member(leader).signal("STOP")?;
        // A read can only be stale once the other members have elected a leader and accepted writes.
        let written = writers.completed();
        let elected = async {
            while writers.completed() < written + 30 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        // Every second freeze waits for that, however slow the machine is. The others may end during the election.
        let random = rng.between(Duration::from_millis(1_500), Duration::from_secs(4));
        let limit = if number % 2 == 0 { FAILOVER_TIMEOUT } else { random };
        replaced += usize::from(tokio::time::timeout(limit, elected).await.is_ok());
        cluster.member(leader).signal("CONT")?;
        readers.wait_for(50).await?;
        writers.wait_for(100).await?;
        cluster.ensure_all_running()?;
    }
    readers.stop().await?;
    writers.stop().await?;
    let reads = harness::count_completed(&recorder, |call| *call == Request::Get);
    assert!(reads > freezes * 50, "{reads} reads");
    assert!(
        replaced * 2 >= freezes,
        "another leader accepted writes in only {replaced} of {freezes} freezes"
    );
    let label = format!("seed {seed}: {freezes} freezes, {replaced} with another leader's writes in between, {reads} reads");
    harness::verify(cluster, &prefix, &recorder, &label).await;
    Ok(())
}
