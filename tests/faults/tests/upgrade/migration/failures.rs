//! After a refused or interrupted migration, release 0.1.0 must still serve the data and accept writes.

use std::{fs, io::ErrorKind, path::Path};

use anyhow::{Context, Result, ensure};
use kvfleet_faults::{
    fault_cluster::{Binary, FaultCluster, FaultSpec},
    harness,
};
use kvfleet_harness::wait;

use super::{MigrationLoad, StopMode, TIMEOUT, old_binary, old_cluster, start, stop, wait_for_equal_digests};

async fn killed_under_load(cluster: &mut FaultCluster) -> Result<MigrationLoad> {
    let mut load = MigrationLoad::start(cluster, 0).await?;
    load.wait_for_writes(1_000).await?;
    stop(cluster, &[0], StopMode::Kill)?;
    load.finish().await?;
    Ok(load)
}

/// Starts `binary`, which must exit with status 1 and log `text`.
fn assert_refuses(cluster: &mut FaultCluster, binary: &Binary, text: &str) -> Result<()> {
    start(cluster, 0, binary)?;
    let status = cluster.member(0).wait_for_exit()?;
    let log = cluster.member(0).log();
    println!("{}", log.lines().last().unwrap_or_default());
    ensure!(
        status.code() == Some(1) && log.contains(text),
        "{status}; expected status 1 and `{text}` in: {log}"
    );
    Ok(())
}

async fn assert_old_serves(cluster: &mut FaultCluster, load: &mut MigrationLoad, new_key: &str) -> Result<()> {
    start(cluster, 0, &old_binary()?)?;
    load.check(cluster, [0]).await?;
    load.add(new_key).await?;
    stop(cluster, &[0], StopMode::Kill)
}

async fn assert_migrates(cluster: &mut FaultCluster, load: &MigrationLoad) -> Result<()> {
    start(cluster, 0, &Binary::under_test()?)?;
    wait_for_equal_digests(cluster).await?;
    load.check(cluster, [0]).await
}

/// Creates empty files in `folder` until only `left` more files fit on its file system.
fn use_up_inodes(folder: &Path, left: usize) -> Result<()> {
    fs::create_dir(folder)?;
    for number in 0.. {
        match fs::File::create(folder.join(number.to_string())) {
            Err(error) if error.kind() == ErrorKind::StorageFull => break,
            created => drop(created?),
        }
    }
    (0..left).try_for_each(|number: usize| Ok(fs::remove_file(folder.join(number.to_string()))?))
}

#[test]
#[ignore = "slow"]
fn old_release_still_serves_after_a_migration_fails_on_a_full_disk_or_damage() {
    let spec = FaultSpec {
        volume_bytes: 512 << 20,
        ..old_cluster(1)
    };
    harness::on_cluster(spec, async |cluster| {
        let mut load = killed_under_load(cluster).await?;
        let current = Binary::under_test()?;
        cluster.volumes[0].fill(1 << 20)?;
        assert_refuses(cluster, &current, "MiB of free space")?;
        cluster.volumes[0].remove_filler()?;
        assert_old_serves(cluster, &mut load, "after the space check").await?;

        // Without inodes the space check passes, and a write of the migration fails.
        let filler = cluster.member(0).data.with_file_name("inodes");
        use_up_inodes(&filler, 30)?;
        assert_refuses(cluster, &current, "the disk is too full")?;
        fs::remove_dir_all(filler)?;
        assert_old_serves(cluster, &mut load, "after a failed write").await?;

        let segment = cluster.member(0).data.join("raft/00000000000000000001.seg");
        let flip = || -> Result<()> {
            let mut bytes = fs::read(&segment)?;
            bytes[20_000] ^= 1;
            Ok(fs::write(&segment, bytes)?)
        };
        flip()?;
        assert_refuses(cluster, &current, "the log is damaged")?;
        flip()?;
        assert_old_serves(cluster, &mut load, "after the repair").await?;
        assert_migrates(cluster, &load).await
    });
}

/// The member is stopped shortly after the log line, so a later step may be interrupted. The tests in `node/src/migration` interrupt each
/// step exactly.
#[test]
#[ignore = "slow"]
fn exactly_one_release_accepts_the_data_after_an_interrupted_migration() {
    for mode in [StopMode::Kill, StopMode::PowerCut] {
        harness::on_cluster(old_cluster(1), async |cluster| {
            let mut load = killed_under_load(cluster).await?;
            for line in ["migrating the data", "Checked", "RowsWritten", "Committed"] {
                start(cluster, 0, &Binary::under_test()?)?;
                let member = cluster.member(0);
                wait::until(TIMEOUT, async || member.log().contains(line).then_some(()).context(line)).await?;
                stop(cluster, &[0], mode)?;
                if fs::read_to_string(cluster.member(0).data.join("sm/CURRENT"))? != "0" {
                    println!("{mode:?} after `{line}`: committed");
                    break;
                }
                assert_old_serves(cluster, &mut load, line).await?;
            }
            assert_refuses(cluster, &old_binary()?, "format 2")?;
            assert_migrates(cluster, &load).await
        });
    }
}
