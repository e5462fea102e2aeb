//! One member's files are damaged while it is down, and the others alone could not make up for what it might forget.
//!
//! Three members; one is away while clients write, so that what is acknowledged is on the two others only. Both of these are killed, one file of
//! the first is damaged, and it is started with the one that was away. If it took part with a log that has lost something, these two would be a
//! quorum without it, and the loss is seen at once. Either it has everything, or it does not take part.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use kvfleet_local_cluster::wait;
use kvfleet_proof::{
    damage::Damage,
    fleet::{Consistency, Disks, Fleet, FleetSpec},
    harness,
    history::{KeyMode, Load, OpMix, Recorder, Workload},
    rng::{self, SeededRng},
    time_limit,
};

use crate::acked_writes::AckedWrites;

/// How long a member may take to find out that it cannot go on, or a quorum to form.
const TIMEOUT: Duration = Duration::from_secs(30);

/// What came of a damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DamageOutcome {
    /// The member did not take part, and was replaced by a new one without a person.
    Replaced,
    /// It did not even start: a person puts it right.
    Exited,
    /// It took part, and had everything.
    Harmless,
    /// It took part with an intact log, and met a damaged row of its state when it read it.
    DetectedLater,
}

/// covers row 111
#[test]
fn damaged_member_is_excluded_or_has_all_data() {
    let rounds = rng::env_count("KVFLEET_CORRUPTIONS", 5);
    let spec = FleetSpec {
        arguments: vec!["--self-replace=true".to_owned()],
        ..FleetSpec::three(Disks::Shared)
    };
    harness::on_fleet(spec, async |fleet| {
        let mut acked = AckedWrites::default();
        let mut outcomes: BTreeMap<String, BTreeMap<DamageOutcome, u32>> = BTreeMap::new();
        for seed in rng::rounds("damage", rounds) {
            let (kind, outcome) = run_round(fleet, seed, &mut acked).await?;
            *outcomes.entry(kind).or_default().entry(outcome).or_default() += 1;
        }
        acked.verify(fleet, "damage-").await?;
        println!("{rounds} damaged files, {} acknowledged writes, none lost", acked.count());
        for (kind, outcomes) in outcomes {
            println!("  {kind}: {outcomes:?}");
        }
        Ok(())
    });
}

async fn run_round(fleet: &mut Fleet, seed: u64, acked: &mut AckedWrites) -> Result<(String, DamageOutcome)> {
    let mut rng = SeededRng::new(seed);
    let victim = rng.index(3);
    let lagging = (victim + 1 + rng.index(2)) % 3;
    let other = 3 - victim - lagging;

    fleet.member(lagging).kill()?;
    let recorder = Recorder::default();
    let prefix = format!("damage-{seed}");
    let workload = Workload {
        members: &[victim, other],
        mix: OpMix::WRITES,
        keys: KeyMode::Unique,
        timeout: Duration::from_secs(3),
        ..Workload::mixed(&prefix)
    };
    let mut load = Load::start(fleet, &workload, &rng.fork(0), &recorder)?;
    load.wait_for(50 + rng.below(150)).await?;
    // Some are killed in the middle of a write, some leave in good order.
    if rng.percent(50) {
        fleet.member(victim).kill()?;
        fleet.member(other).kill()?;
        load.stop().await?;
    } else {
        load.stop().await?;
        fleet.member(victim).terminate()?;
        fleet.member(other).kill()?;
    }
    acked.extend_from(&recorder);

    let damage = Damage::inject(&fleet.member(victim).data, &mut rng)?;
    let log = fleet.member(victim).read_log().len();
    fleet.start_member(victim)?;
    fleet.start_member(lagging)?;
    let mut outcome = wait_for_outcome(fleet, victim, acked, &prefix).await?;
    println!("  {} of member {victim}: {outcome:?}", damage.description);
    let started = Instant::now();
    fleet.start_member(other)?;
    if matches!(outcome, DamageOutcome::Replaced | DamageOutcome::Exited) {
        // The two others must be enough, whatever becomes of it.
        fleet.wait_ready(lagging).await?;
        fleet.wait_ready(other).await?;
        acked.verify_through(fleet, &[lagging, other], &prefix).await?;
    }
    if outcome == DamageOutcome::Exited {
        let _ = fleet.member(victim).take_process()?.wait()?;
        damage.undo()?;
        fleet.start_member(victim)?;
    }
    let label = format!("damage {seed}");
    if let Err(error) = converge(fleet, victim, &prefix).await {
        // A row of its state machine may be met only when it is read. The log is what it votes with, and that is not read by halves.
        let exited = fleet.member(victim).process()?.try_wait()?.is_some();
        if !(exited && damage.kind.starts_with("sm/") && outcome == DamageOutcome::Harmless) {
            return Err(error.context(format!("{label}: {}", damage.description)));
        }
        outcome = DamageOutcome::DetectedLater;
        fleet.member(victim).kill()?;
        fleet.start_member(victim)?;
        converge(fleet, victim, &prefix).await?;
    }
    if outcome != DamageOutcome::Harmless {
        println!("  all three agree again after {:.1?}", started.elapsed());
    }
    let log = fleet.member(victim).read_log().split_off(log);
    anyhow::ensure!(!log.contains("panicked at"), "{label}: {}: the member panicked", damage.description);
    harness::verify(fleet, &prefix, &recorder, &label).await;
    Ok((damage.kind, outcome))
}

async fn converge(fleet: &mut Fleet, victim: usize, prefix: &str) -> Result<()> {
    fleet.wait_all_ready().await?;
    let started = Instant::now();
    // The victim may exit on a damaged row. That ends the wait at once.
    while let Err(error) = fleet.converge(prefix, Duration::ZERO).await {
        fleet.member(victim).ensure_running()?;
        if started.elapsed() > harness::CONVERGENCE_TIMEOUT {
            return Err(error);
        }
        tokio::time::sleep(wait::POLL_INTERVAL).await;
    }
    time_limit::check("convergence", started.elapsed(), harness::CONVERGENCE_LIMIT);
    fleet.wait_ready(victim).await.map(drop)
}

/// Awaits what the victim does; the member that was away is its only company.
async fn wait_for_outcome(fleet: &mut Fleet, victim: usize, acked: &AckedWrites, prefix: &str) -> Result<DamageOutcome> {
    let started = Instant::now();
    loop {
        if let Some(status) = fleet.member(victim).process()?.try_wait()? {
            anyhow::ensure!(!status.success(), "the damaged member ended with success");
            return Ok(DamageOutcome::Exited);
        }
        let metrics = fleet.metrics(victim).await.unwrap_or_default();
        if metrics.quarantined {
            return Ok(DamageOutcome::Replaced);
        }
        if metrics.ready {
            // The two are a quorum, so everything must be here. The member may still end on a row that it cannot read.
            match fleet.values(victim, prefix, Consistency::Linearizable).await {
                Ok(found) => {
                    acked.compare(&found, prefix, victim)?;
                    return Ok(DamageOutcome::Harmless);
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
        if started.elapsed() > TIMEOUT {
            bail!("the damaged member {victim} neither serves nor refuses within {TIMEOUT:?}");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
