//! A migration that is refused or interrupted leaves the data to release 0.1.0, which then takes more writes.

use std::{fs, io::ErrorKind, path::Path};

use anyhow::{Context, Result, ensure};
use kvfleet_local_cluster::wait;
use kvfleet_proof::{
    fleet::{Fleet, Program, Shape},
    verdict,
};

use super::{Load, Stop, TIMEOUT, agree, old_fleet, old_program, start, stop};

async fn killed_under_load(fleet: &mut Fleet) -> Result<Load> {
    let mut load = Load::start(fleet, 0).await?;
    load.wait_for_writes(1_000).await?;
    stop(fleet, &[0], Stop::Kill)?;
    load.finish().await?;
    Ok(load)
}

/// Starts a program that must end with status 1 and this text.
fn assert_refuses(fleet: &mut Fleet, program: &Program, text: &str) -> Result<()> {
    let from = fleet.member(0).said().len();
    start(fleet, 0, program)?;
    let status = fleet.member(0).take()?.wait()?;
    let log = fleet.member(0).said().split_off(from);
    println!("{}", log.lines().last().unwrap_or_default());
    ensure!(
        status.code() == Some(1) && log.contains(text),
        "{status}, and `{text}` is wanted in: {log}"
    );
    Ok(())
}

async fn assert_old_serves(fleet: &mut Fleet, load: &mut Load, new_key: &str) -> Result<()> {
    start(fleet, 0, &old_program()?)?;
    load.check(fleet, [0]).await?;
    load.add(new_key).await?;
    stop(fleet, &[0], Stop::Kill)
}

async fn assert_migrates(fleet: &mut Fleet, load: &Load) -> Result<()> {
    start(fleet, 0, &Program::under_test()?)?;
    agree(fleet).await?;
    load.check(fleet, [0]).await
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
fn a_full_disk_or_damage_stops_the_migration_and_the_old_release_serves_on() {
    let shape = Shape {
        volume_bytes: 512 << 20,
        ..old_fleet(1)
    };
    verdict::on_fleet(shape, async |fleet| {
        let (mut load, this) = (killed_under_load(fleet).await?, Program::under_test()?);
        fleet.member(0).disk()?.fill(1 << 20)?;
        assert_refuses(fleet, &this, "MiB of free space")?;
        fleet.member(0).disk()?.make_room()?;
        assert_old_serves(fleet, &mut load, "after the space check").await?;

        // Without inodes the space check passes, and a write of the migration fails.
        let filler = fleet.member(0).data.with_file_name("inodes");
        use_up_inodes(&filler, 30)?;
        assert_refuses(fleet, &this, "the disk is too full")?;
        fs::remove_dir_all(filler)?;
        assert_old_serves(fleet, &mut load, "after a failed write").await?;

        let segment = fleet.member(0).data.join("raft/00000000000000000001.seg");
        let flip = || -> Result<()> {
            let mut bytes = fs::read(&segment)?;
            bytes[20_000] ^= 1;
            Ok(fs::write(&segment, bytes)?)
        };
        flip()?;
        assert_refuses(fleet, &this, "the log is damaged")?;
        flip()?;
        assert_old_serves(fleet, &mut load, "after the repair").await?;
        assert_migrates(fleet, &load).await
    });
}

/// The stop comes a moment after the log line, so it may hit a later step. The tests of `node/src/migration` hit each step exactly.
#[test]
fn a_migration_that_is_killed_or_loses_power_leaves_the_data_to_exactly_one_release() {
    for how in [Stop::Kill, Stop::PowerCut] {
        verdict::on_fleet(old_fleet(1), async |fleet| {
            let mut load = killed_under_load(fleet).await?;
            for line in ["migrating the data", "Checked", "RowsWritten", "Committed"] {
                let from = fleet.member(0).said().len();
                start(fleet, 0, &Program::under_test()?)?;
                let member = fleet.member(0);
                wait::until(TIMEOUT, async || member.said()[from..].contains(line).then_some(()).context(line)).await?;
                stop(fleet, &[0], how)?;
                if fs::read_to_string(fleet.member(0).data.join("sm/CURRENT"))? != "0" {
                    println!("{how:?} after `{line}`: committed");
                    break;
                }
                assert_old_serves(fleet, &mut load, line).await?;
            }
            assert_refuses(fleet, &old_program()?, "format 2")?;
            assert_migrates(fleet, &load).await
        });
    }
}
