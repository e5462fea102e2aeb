//! The migration from release 0.1.0 with real processes of both versions: all members stop under load, and start with this version.
//!
//! `KVFLEET_KVNODE_0_1_0` names a ready `kvnode` of that release; without it, `dev/before` builds one.

mod failures;
mod load;

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use kvfleet_local_cluster::wait;
use kvfleet_proof::{
    fleet::{Disks, Fleet, Program, Shape},
    verdict,
};

use self::load::Load;

/// For anything that usually takes seconds.
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
enum Stop {
    Terminate,
    Kill,
    PowerCut,
}

fn old_program() -> Result<Program> {
    if let Some(path) = std::env::var_os("KVFLEET_KVNODE_0_1_0") {
        return Program::at(Path::new(&path)).context("KVFLEET_KVNODE_0_1_0");
    }
    let releases = include_str!("../../../compat/releases");
    let commit = releases.lines().find_map(|line| line.strip_prefix("0.1.0 "));
    crate::before::of_commit(commit.context("compat/releases lacks 0.1.0")?)
}

fn old_fleet(members: usize) -> Shape {
    Shape {
        members,
        program: Some(old_program().unwrap()),
        arguments: vec!["--disk-reserve=16Mi".to_owned()],
        tenant: "",
        tenants: load::TENANTS.to_owned(),
        ..Shape::three(Disks::Volumes)
    }
}

/// Stops these members at the same time.
fn stop(fleet: &mut Fleet, members: &[usize], how: Stop) -> Result<()> {
    let mut processes = Vec::new();
    for &number in members {
        let member = fleet.member(number);
        let process = member.take()?;
        match how {
            Stop::Terminate => process.signal("TERM")?,
            Stop::Kill => process.signal("KILL")?,
            Stop::PowerCut => member.disk()?.cut_power()?,
        }
        processes.push((number, process));
    }
    for (number, process) in processes {
        match how {
            Stop::Terminate | Stop::Kill => drop(process.wait()?),
            Stop::PowerCut => {
                process.kill()?;
                fleet.member(number).disk()?.restore_power()?;
            }
        }
    }
    Ok(())
}

fn start(fleet: &mut Fleet, number: usize, program: &Program) -> Result<()> {
    fleet.member(number).program = program.clone();
    fleet.start_member(number)
}

/// Waits until all members have the same digest after the same entry, and the group has reached the highest feature level.
async fn agree(fleet: &mut Fleet) -> Result<()> {
    fleet.all_ready().await?;
    wait::until(TIMEOUT, async || {
        let mut digests = Vec::new();
        for number in 0..fleet.size() {
            let report = fleet.report(number).await?;
            ensure!(report.level == Some(report.supported_levels.highest), "{report:?}");
            digests.push(fleet.standing(number).await.context("no metrics")?.digest);
        }
        ensure!(digests.iter().all(|digest| *digest == digests[0] && digest.1 != 0), "{digests:?}");
        Ok(())
    })
    .await?;
    fleet.all_run()
}

/// In a group of three, one member stops early: it applies converted entries that the others have as converted rows.
fn migrate_after(how: Stop, members: usize) {
    verdict::on_fleet(old_fleet(members), async |fleet| {
        let leader = fleet.leader().await?;
        let mut running: Vec<usize> = (0..members).collect();
        let mut load = Load::start(fleet, leader).await?;
        load.wait_for_writes(200).await?;
        if members > 1 {
            stop(fleet, &[running.remove((leader + 1) % members)], how)?;
        }
        load.expire_and_delete(fleet).await?;
        stop(fleet, &running, how)?;
        load.finish().await?;

        for number in 0..members {
            start(fleet, number, &Program::under_test()?)?;
        }
        agree(fleet).await?;
        load.check(fleet, 0..members).await
    });
}

#[test]
fn one_member_keeps_its_data_after_sigterm_sigkill_and_a_power_cut() {
    for how in [Stop::Terminate, Stop::Kill, Stop::PowerCut] {
        migrate_after(how, 1);
    }
}

#[test]
fn three_members_keep_their_data_and_agree_after_sigterm_sigkill_and_a_power_cut() {
    for how in [Stop::Terminate, Stop::Kill, Stop::PowerCut] {
        migrate_after(how, 3);
    }
}

#[test]
fn a_member_behind_a_purged_log_that_migrates_late_catches_up() {
    verdict::on_fleet(old_fleet(3), async |fleet| {
        let leader = fleet.leader().await?;
        let (late, running) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
        let mut load = Load::start(fleet, leader).await?;
        load.wait_for_writes(200).await?;
        stop(fleet, &[late], Stop::Kill)?;
        // 0.1.0 purges all but 10,000 entries after each 64 MiB.
        load.wait_for_writes(11_000).await?;
        load.write_mebibytes(66).await?;
        wait::until(TIMEOUT, async || {
            for number in running {
                ensure!(
                    fleet.standing(number).await.context("no metrics")?.purged_index > 1_000,
                    "nothing is purged"
                );
            }
            Ok(())
        })
        .await?;
        stop(fleet, &running, Stop::PowerCut)?;
        load.finish().await?;

        let this = Program::under_test()?;
        for number in running {
            start(fleet, number, &this)?;
        }
        for number in running {
            fleet.ready(number).await?;
        }
        load.check(fleet, running).await?;
        start(fleet, late, &this)?;
        agree(fleet).await?;
        load.check(fleet, [late]).await
    });
}
