//! Pauses of the storage system or of a process. Neither is a broken disk, so no member exits.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvfleet_client::data::PutOptions;
use kvfleet_local_cluster::wait;
use kvfleet_proof::{
    fleet::{Consistency, Disks, Fleet, FleetSpec},
    harness,
    history::{Load, OpMix, Recorder, Workload},
    rng::{self, SeededRng},
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Shorter than every pause in these tests.
const DISK_TIMEOUT: Duration = Duration::from_secs(4);

fn spec() -> FleetSpec {
    FleetSpec {
        arguments: vec![format!("--disk-timeout={}s", DISK_TIMEOUT.as_secs())],
        ..FleetSpec::three(Disks::Volumes)
    }
}

fn writers(fleet: &Fleet, recorder: &Recorder) -> Result<Load> {
    let workload = Workload {
        mix: OpMix::WRITES,
        ..Workload::mixed("paused")
    };
    Load::start(fleet, &workload, &SeededRng::new(rng::seed()), recorder)
}

async fn put(fleet: &Fleet, number: usize, key: &str) -> Result<()> {
    let client = fleet.client(number, Duration::from_secs(10))?;
    wait::until(TIMEOUT, async || {
        client.put(key, "v", &PutOptions::default()).await?;
        Ok(())
    })
    .await
}

/// Freezes all volumes, and checks during the whole pause that every member is ready and serves local reads.
async fn pause_all(fleet: &mut Fleet) -> Result<()> {
    let pause = Duration::from_secs(rng::env_count("KVFLEET_PAUSE_SECONDS", 6) as u64);
    let leader = fleet.leader().await?;
    let client = fleet.client(leader, TIMEOUT)?;
    std::thread::scope(|scope| {
        let freezes: Vec<_> = fleet.members.iter().map(|member| scope.spawn(|| member.disk()?.freeze())).collect();
        freezes.into_iter().try_for_each(|freeze| freeze.join().unwrap())
    })?;
    let write = tokio::spawn(async move { client.put("during", "v", &PutOptions::default()).await });
    let started = Instant::now();
    while started.elapsed() < pause {
        for number in 0..fleet.size() {
            let label = format!("member {number}, {:.1?} into the pause", started.elapsed());
            let found = fleet.values(number, "before", Consistency::Any).await.context(label.clone())?;
            ensure!(found.len() == 1, "{label}: read {found:?}");
            ensure!(
                fleet.metrics(number).await.is_none_or(|metrics| metrics.ready),
                "{label}: not ready"
            );
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    fleet.members.iter().try_for_each(|member| member.disk()?.thaw())?;
    write.abort();
    for number in 0..fleet.size() {
        put(fleet, number, "after").await?;
    }
    fleet.ensure_all_running()
}

#[test]
fn members_survive_a_storage_pause_and_serve_local_reads() {
    harness::on_fleet(spec(), async |fleet| {
        put(fleet, 0, "before").await?;
        harness::converge(fleet, "before", harness::CONVERGENCE_LIMIT).await?;
        pause_all(fleet).await.context("idle")?;

        let recorder = Recorder::default();
        let mut load = writers(fleet, &recorder)?;
        load.wait_for(100).await?;
        pause_all(fleet).await.context("under load")?;
        load.wait_for(100).await?;
        load.stop().await?;
        harness::verify(fleet, "paused", &recorder, "a storage pause").await;
        Ok(())
    });
}

/// This happens when all volumes pause just after the leader's last flush has finished.
#[test]
fn followers_that_pause_together_stay_ready_although_the_leader_reports_no_hung_call() {
    harness::on_fleet(spec(), async |fleet| {
        put(fleet, 0, "before").await?;
        harness::converge(fleet, "before", harness::CONVERGENCE_LIMIT).await?;
        let leader = fleet.leader().await?;
        let followers = [(leader + 1) % 3, (leader + 2) % 3];
        followers.iter().try_for_each(|number| fleet.member(*number).disk()?.freeze())?;
        let client = fleet.client(leader, TIMEOUT)?;
        let write = tokio::spawn(async move { client.put("during", "v", &PutOptions::default()).await });
        let started = Instant::now();
        while started.elapsed() < DISK_TIMEOUT + Duration::from_secs(2) {
            for number in followers {
                let is_ready = fleet.metrics(number).await.is_none_or(|metrics| metrics.ready);
                ensure!(is_ready, "member {number} is not ready {:.1?} into the pause", started.elapsed());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        followers.iter().try_for_each(|number| fleet.member(*number).disk()?.thaw())?;
        write.abort();
        for number in 0..fleet.size() {
            put(fleet, number, "after").await?;
        }
        fleet.ensure_all_running()
    });
}

#[test]
fn member_exits_on_a_hung_disk_but_not_after_sigstop_during_a_flush() {
    harness::on_fleet(spec(), async |fleet| {
        let leader = fleet.leader().await?;
        let follower = (leader + 1) % 3;
        // The frozen volume keeps the flush in progress until the process has resumed.
        fleet.member(follower).disk()?.freeze()?;
        put(fleet, leader, "flushed").await?;
        tokio::time::sleep(Duration::from_millis(200)).await;
        fleet.member(follower).process()?.signal("STOP")?;
        tokio::time::sleep(DISK_TIMEOUT + Duration::from_secs(1)).await;
        fleet.member(follower).process()?.signal("CONT")?;
        tokio::time::sleep(Duration::from_millis(500)).await;
        fleet.member(follower).disk()?.thaw()?;
        put(fleet, follower, "continued").await?;
        fleet.ensure_all_running()?;

        let leader = fleet.leader().await?;
        let follower = (leader + 1) % 3;
        fleet.member(follower).disk()?.freeze()?;
        put(fleet, leader, "hung").await?;
        wait::until(TIMEOUT, async || {
            ensure!(
                fleet.member(follower).read_log().contains("the disk hangs"),
                "the follower keeps running"
            );
            Ok(())
        })
        .await
    });
}
