//! How long no one's write is acknowledged when the leader goes.

use std::time::Duration;

use anyhow::{Result, ensure};
use kvfleet_local_cluster::wait;
use kvfleet_proof::{
    dice::{self, Dice},
    fleet::{Disks, Fleet, Shape},
    history::{Load, Mix, Plan, Recorder, Seen},
    time_limit, verdict,
};

/// How long the others may take to go on, and a process to notice that its disk hangs.
const PATIENCE: Duration = Duration::from_secs(30);

/// How the leader goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// SIGKILL.
    Killed,
    /// SIGTERM: it hands over first.
    Terminated,
    /// Its disk stops answering, for good.
    DiskFrozen,
}

/// What the writers met in one run.
struct Gap {
    /// The longest time without an acknowledgement.
    silence: Duration,
    /// The longest time that one request took that was answered or refused.
    slowest: Duration,
}

#[test]
fn writes_resume_after_the_leader_is_killed() {
    measure(Way::Killed, Duration::from_millis(1_500));
}

#[test]
fn a_terminated_leader_transfers_leadership_and_writes_resume() {
    measure(Way::Terminated, Duration::from_millis(100));
}

#[test]
fn a_leader_whose_disk_freezes_exits_and_writes_resume() {
    measure(Way::DiskFrozen, Duration::from_secs(5));
}

/// Runs `KVFLEET_GAPS` failovers. `limit` is the benchmark limit for the 99th percentile of their largest gaps.
fn measure(way: Way, limit: Duration) {
    let runs = dice::count("KVFLEET_GAPS", 3);
    let seed = dice::seed();
    println!("{way:?}: KVFLEET_SEED={seed}");
    let disks = if way == Way::DiskFrozen { Disks::Volumes } else { Disks::Shared };
    let shape = Shape {
        arguments: vec!["--disk-timeout=3s".to_owned()],
        ..Shape::three(disks)
    };
    verdict::on_fleet(shape, async |fleet| {
        let dice = Dice::new(seed);
        let recorder = Recorder::default();
        let mut gaps = Vec::new();
        for number in 0..runs as u64 {
            gaps.push(one(fleet, way, &dice.fork(number), &recorder).await?);
        }
        let at = |mut values: Vec<Duration>, percent: usize| {
            values.sort_unstable();
            values[(values.len() * percent).div_ceil(100).clamp(1, values.len()) - 1]
        };
        let shown = |values: &[Duration], percent| format!("{} ms", at(values.to_vec(), percent).as_millis());
        let silences: Vec<Duration> = gaps.iter().map(|gap| gap.silence).collect();
        let slowest: Vec<Duration> = gaps.iter().map(|gap| gap.slowest).collect();
        println!(
            "{way:?}, {runs} runs: largest gap between acknowledged writes p50 {} max {}; slowest answer p50 {} max {}",
            shown(&silences, 50),
            shown(&silences, 100),
            shown(&slowest, 50),
            shown(&slowest, 100),
        );
        verdict::judge(fleet, "gap-", &recorder, &format!("{way:?}")).await;
        time_limit::check(&format!("{way:?}: p99 of the largest gap"), at(silences, 99), limit);
        Ok(())
    });
}

async fn one(fleet: &mut Fleet, way: Way, dice: &Dice, recorder: &Recorder) -> Result<Gap> {
    let begun = recorder.now();
    let prefix = format!("gap-{begun}");
    // Every member has writers, the leader's too: its clients are the ones whose requests are in flight when it goes. Nothing is ever left to this
    // timeout.
    let plan = Plan {
        mix: Mix::WRITES,
        timeout: Duration::from_secs(20),
        ..Plan::mixed(&prefix)
    };
    let mut load = Load::start(fleet, &plan, dice, recorder)?;
    load.more(300).await?;
    let leader = fleet.leader().await?;
    // It may have led, and frozen, in an earlier run.
    let said = fleet.member(leader).said().len();
    let struck = recorder.now();
    match way {
        Way::Killed => fleet.member(leader).kill()?,
        Way::Terminated => fleet.member(leader).process()?.signal("TERM")?,
        Way::DiskFrozen => fleet.member(leader).disk()?.freeze()?,
    }
    // Until another leads and the load goes on, through the two that are left.
    let others: Vec<usize> = (0..fleet.size()).filter(|number| *number != leader).collect();
    wait::until(PATIENCE, async || {
        let acknowledged = recorder.written_since(struck + 50_000_000, &others);
        ensure!(acknowledged > 200, "{way:?}: only {acknowledged} writes through the others");
        fleet.another_leads(leader, Duration::ZERO).await
    })
    .await?;
    let ended = recorder.now();
    match way {
        Way::Killed => {}
        Way::Terminated => {
            let status = fleet.member(leader).take()?.wait()?;
            ensure!(status.success(), "after SIGTERM the leader exited with {status}");
            let log = fleet.member(leader).said().split_off(said);
            ensure!(log.contains("leadership handed over"), "no leadership transfer in the log:\n{log}");
        }
        Way::DiskFrozen => {
            // The kernel lets go of its threads only when the disk answers again; what they were told stays.
            wait::until(PATIENCE, async || {
                let said = fleet.member(leader).said().split_off(said);
                ensure!(said.contains("the disk hangs"), "a process whose disk hangs goes on");
                Ok(())
            })
            .await?;
            fleet.member(leader).disk()?.thaw()?;
            let status = fleet.member(leader).take()?.wait()?;
            ensure!(!status.success(), "a process whose disk hung ended with {status}");
        }
    }
    load.stop().await?;
    fleet.start_member(leader)?;
    fleet.all_ready().await?;

    let mut run = recorder.history().records;
    run.retain(|record| record.called >= begun && record.called <= ended);
    let acknowledged = run
        .iter()
        .filter(|record| matches!(record.seen, Seen::Written { .. }) && record.answered <= ended);
    let mut acknowledged: Vec<u64> = acknowledged.map(|record| record.answered).collect();
    acknowledged.sort_unstable();
    let silence = acknowledged.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(u64::MAX);
    let slowest = run.iter().map(|record| record.answered - record.called).max().unwrap_or(0);
    ensure!(Duration::from_nanos(slowest) < plan.timeout, "{way:?}: a request timed out");
    Ok(Gap {
        silence: Duration::from_nanos(silence),
        slowest: Duration::from_nanos(slowest),
    })
}
