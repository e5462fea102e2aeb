//! Damages the files of a stopped member in a situation where any data that it loses would be lost for the whole quorum.
//!
//! One of three members is down while clients write, so only the other two have the acknowledged writes. Both are then stopped. One file of
//! the victim is damaged, and the victim is started together with the member that was down. If it participated with an incomplete log,
//! these two would form a quorum and the loss would show at once. So the victim must either have all data or not participate.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use kvfleet_faults::{
    damage::Damage,
    fault_cluster::{Consistency, Disks, FaultCluster, FaultSpec},
    harness,
    history::{KeyMode, Load, OpMix, Recorder, Workload},
    rng::{self, SeededRng},
    time_limit,
};
use kvfleet_harness::{cases, wait};

use crate::acked_writes::AckedWrites;

/// Timeout for the victim to detect the damage, or for a quorum to form.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Reaction of the victim to the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DamageOutcome {
    /// The victim quarantined itself and was replaced automatically.
    Replaced,
    /// The victim exited at startup, and needs a manual repair.
    Exited,
    /// The victim participated and had all data.
    Harmless,
    /// The victim participated with an intact log, and detected a damaged row of its state only when reading it.
    DetectedLater,
}

#[test]
fn damaged_member_is_excluded_or_has_all_data() {
    let rounds = cases::scaled(5);
    let spec = FaultSpec {
        arguments: vec!["--self-replace=true".to_owned()],
        ..FaultSpec::three(Disks::Shared)
    };
    harness::on_cluster(spec, async |cluster| {
        let mut acked = AckedWrites::default();
        let mut outcomes: BTreeMap<String, BTreeMap<DamageOutcome, u32>> = BTreeMap::new();
        for seed in rng::rounds("damage", rounds) {
            let (kind, outcome) = run_round(cluster, seed, &mut acked).await?;
            *outcomes.entry(kind).or_default().entry(outcome).or_default() += 1;
        }
        acked.verify(cluster, "damage-").await?;
        println!("{rounds} damaged files, {} acknowledged writes, none lost", acked.count());
        for (kind, outcomes) in outcomes {
            println!("  {kind}: {outcomes:?}");
        }
        Ok(())
    });
}

async fn run_round(cluster: &mut FaultCluster, seed: u64, acked: &mut AckedWrites) -> Result<(String, DamageOutcome)> {
    let mut rng = SeededRng::new(seed);
    let victim = rng.index(3);
    let lagging = (victim + 1 + rng.index(2)) % 3;
    let other = 3 - victim - lagging;

    cluster.member(lagging).kill()?;
    let recorder = Recorder::default();
    let prefix = format!("damage-{seed}");
    let workload = Workload {
        members: &[victim, other],
        mix: OpMix::WRITES,
        keys: KeyMode::Unique,
        timeout: Duration::from_secs(3),
        ..Workload::mixed(&prefix)
    };
    let mut load = Load::start(cluster, &workload, &rng.fork(0), &recorder)?;
    load.wait_for(50 + rng.below(150)).await?;
    // Half of the rounds kill the victim during writes, and the others shut it down gracefully.
    if rng.percent(50) {
        cluster.member(victim).kill()?;
        cluster.member(other).kill()?;
        load.stop().await?;
    } else {
        load.stop().await?;
        cluster.member(victim).terminate()?;
        cluster.member(other).kill()?;
    }
    acked.extend_from(&recorder);

    let damage = Damage::inject(&cluster.member(victim).data, &mut rng)?;
    let offset = cluster.member(victim).full_log().len();
    cluster.start_member(victim)?;
    cluster.start_member(lagging)?;
    let mut outcome = wait_for_outcome(cluster, victim, acked, &prefix).await?;
    println!("  {} of member {victim}: {outcome:?}", damage.description);
    let started = Instant::now();
    cluster.start_member(other)?;
    if matches!(outcome, DamageOutcome::Replaced | DamageOutcome::Exited) {
        // The other two members must be able to serve, whatever happens to the victim.
        cluster.wait_ready(lagging).await?;
        cluster.wait_ready(other).await?;
        acked.verify_through(cluster, &[lagging, other], &prefix).await?;
    }
    if outcome == DamageOutcome::Exited {
        let _ = cluster.member(victim).wait_for_exit()?;
        damage.undo()?;
        cluster.start_member(victim)?;
    }
    let label = format!("damage {seed}");
    if let Err(error) = converge(cluster, victim, &prefix).await {
        // A damaged row of the state machine may be detected only when it is read. That is not acceptable for the log, because votes depend
        // on it.
        let exited = cluster.member(victim).process()?.try_wait()?.is_some();
        if !(exited && damage.kind.starts_with("sm/") && outcome == DamageOutcome::Harmless) {
            return Err(error.context(format!("{label}: {}", damage.description)));
        }
        outcome = DamageOutcome::DetectedLater;
        cluster.member(victim).kill()?;
        cluster.start_member(victim)?;
        converge(cluster, victim, &prefix).await?;
    }
    if outcome != DamageOutcome::Harmless {
        println!("  all three members converged after {:.1?}", started.elapsed());
    }
    let log = cluster.member(victim).full_log().split_off(offset);
    anyhow::ensure!(!log.contains("panicked at"), "{label}: {}: the member panicked", damage.description);
    harness::verify(cluster, &prefix, &recorder, &label).await;
    Ok((damage.kind, outcome))
}

async fn converge(cluster: &mut FaultCluster, victim: usize, prefix: &str) -> Result<()> {
    cluster.wait_all_ready().await?;
    let started = Instant::now();
    // The victim may exit on a damaged row. That ends the wait at once.
    while let Err(error) = cluster.converge(prefix, Duration::ZERO).await {
        cluster.member(victim).ensure_running()?;
        if started.elapsed() > harness::CONVERGENCE_TIMEOUT {
            return Err(error);
        }
        tokio::time::sleep(wait::POLL_INTERVAL).await;
    }
    time_limit::check("convergence", started.elapsed(), harness::CONVERGENCE_LIMIT);
    cluster.wait_ready(victim).await.map(drop)
}

/// Waits for the victim's reaction. The only other running member is the lagging one.
async fn wait_for_outcome(cluster: &mut FaultCluster, victim: usize, acked: &AckedWrites, prefix: &str) -> Result<DamageOutcome> {
    let started = Instant::now();
    loop {
        if let Some(status) = cluster.member(victim).process()?.try_wait()? {
            anyhow::ensure!(!status.success(), "the damaged member exited with status 0");
            return Ok(DamageOutcome::Exited);
        }
        let metrics = cluster.metrics(victim).await.unwrap_or_default();
        if metrics.quarantined {
            return Ok(DamageOutcome::Replaced);
        }
        if metrics.ready {
            // The two form a quorum, so all data must be present. The victim may still exit on an unreadable row.
            match cluster.values(victim, prefix, Consistency::Linearizable).await {
                Ok(found) => {
                    acked.compare(&found, prefix, victim)?;
                    return Ok(DamageOutcome::Harmless);
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
        if started.elapsed() > TIMEOUT {
            bail!("the damaged member {victim} is not ready, quarantined or exited after {TIMEOUT:?}");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
