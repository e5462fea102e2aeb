//! Tests the migration from release 0.1.0 with real processes: all members are stopped under load and restarted with this version.
//!
//! `KVFLEET_KVNODE_0_1_0` is the path of a prebuilt `kvnode` of that release. If it is unset, `dev/before` builds one.

mod failures;
mod load;

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use kvfleet_faults::{
    fault_cluster::{Binary, Disks, FaultCluster, FaultSpec},
    harness,
};
use kvfleet_harness::wait;

use self::load::MigrationLoad;

/// Timeout for steps that usually take seconds.
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
enum StopMode {
    Terminate,
    Kill,
    PowerCut,
}

fn old_binary() -> Result<Binary> {
    if let Some(path) = std::env::var_os("KVFLEET_KVNODE_0_1_0") {
        return Binary::from_path(Path::new(&path)).context("KVFLEET_KVNODE_0_1_0");
    }
    crate::previous_release::binary_of("0.1.0")
}

fn old_cluster(members: usize) -> FaultSpec {
    FaultSpec {
        members,
        binary: Some(old_binary().unwrap()),
        arguments: vec!["--disk-reserve=16Mi".to_owned()],
        tenant: "",
        tenants: load::TENANTS.to_owned(),
        ..FaultSpec::three(Disks::Volumes)
    }
}

/// Stops these members at the same time.
fn stop(cluster: &mut FaultCluster, members: &[usize], mode: StopMode) -> Result<()> {
    for &index in members {
        match mode {
            StopMode::Terminate => cluster.member(index).signal("TERM")?,
            StopMode::Kill => cluster.member(index).signal("KILL")?,
            StopMode::PowerCut => cluster.volumes[index].cut_power()?,
        }
    }
    for &index in members {
        match mode {
            StopMode::Terminate | StopMode::Kill => drop(cluster.member(index).wait_for_exit()?),
            StopMode::PowerCut => {
                cluster.member(index).kill()?;
                cluster.volumes[index].restore_power()?;
            }
        }
    }
    Ok(())
}

fn start(cluster: &mut FaultCluster, index: usize, binary: &Binary) -> Result<()> {
    cluster.member(index).binary = binary.clone();
    cluster.start_member(index)
}

/// Waits until all members have the same digest after the same entry, and the group has reached the highest feature level.
async fn wait_for_equal_digests(cluster: &mut FaultCluster) -> Result<()> {
    cluster.wait_all_ready().await?;
    wait::until(TIMEOUT, async || {
        let mut digests = Vec::new();
        for index in 0..cluster.size() {
            let report = cluster.report(index).await?;
            ensure!(report.level == Some(report.supported_levels.highest), "{report:?}");
            digests.push(cluster.metrics(index).await.context("no metrics")?.digest);
        }
        ensure!(digests.iter().all(|digest| *digest == digests[0] && digest.1 != 0), "{digests:?}");
        Ok(())
    })
    .await?;
    cluster.ensure_all_running()
}

/// In a group of three, one member stops early. It then applies as migrated log entries what the others have as migrated rows.
fn migrate_after(mode: StopMode, members: usize) {
    harness::on_cluster(old_cluster(members), async |cluster| {
        let leader = cluster.leader().await?;
        let mut running: Vec<usize> = (0..members).collect();
        let mut load = MigrationLoad::start(cluster, leader).await?;
        load.wait_for_writes(200).await?;
        if members > 1 {
            stop(cluster, &[running.remove((leader + 1) % members)], mode)?;
        }
        load.expire_and_delete(cluster).await?;
        stop(cluster, &running, mode)?;
        load.finish().await?;

        for index in 0..members {
            start(cluster, index, &Binary::under_test()?)?;
        }
        wait_for_equal_digests(cluster).await?;
        load.check(cluster, 0..members).await
    });
}

#[test]
#[ignore = "slow"]
fn one_member_keeps_its_data_after_sigterm_sigkill_and_a_power_cut() {
    for mode in [StopMode::Terminate, StopMode::Kill, StopMode::PowerCut] {
        migrate_after(mode, 1);
    }
}

#[test]
#[ignore = "slow"]
fn three_members_keep_their_data_and_agree_after_sigterm_sigkill_and_a_power_cut() {
    for mode in [StopMode::Terminate, StopMode::Kill, StopMode::PowerCut] {
        migrate_after(mode, 3);
    }
}

#[test]
#[ignore = "slow"]
fn a_member_behind_a_purged_log_that_migrates_late_catches_up() {
    harness::on_cluster(old_cluster(3), async |cluster| {
        let leader = cluster.leader().await?;
        let late = (leader + 1) % 3;
        let running = [leader, (leader + 2) % 3];
        let mut load = MigrationLoad::start(cluster, leader).await?;
        load.wait_for_writes(200).await?;
        stop(cluster, &[late], StopMode::Kill)?;
        // 0.1.0 purges all but 10,000 entries after each 64 MiB.
        load.wait_for_writes(11_000).await?;
        load.write_mebibytes(66).await?;
        wait::until(TIMEOUT, async || {
            for index in running {
                ensure!(
                    cluster.metrics(index).await.context("no metrics")?.purged_index > 1_000,
                    "nothing is purged"
                );
            }
            Ok(())
        })
        .await?;
        stop(cluster, &running, StopMode::PowerCut)?;
        load.finish().await?;

        let current = Binary::under_test()?;
        for index in running {
            start(cluster, index, &current)?;
        }
        for index in running {
            cluster.wait_ready(index).await?;
        }
        load.check(cluster, running).await?;
        start(cluster, late, &current)?;
        wait_for_equal_digests(cluster).await?;
        load.check(cluster, [late]).await
    });
}
