//! Simulates power cuts on real file systems while clients write, for one member or for all at once.

use std::time::{Duration, Instant};

use anyhow::Result;
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec},
    harness,
    history::{KeyMode, Load, OpMix, Recorder, Workload},
    rng::{self, SeededRng},
};
use kvfleet_harness::cases;

use crate::acked_writes::AckedWrites;

/// All writes acknowledged so far are verified after this many cuts, and at the end.
const CUTS_PER_AUDIT: usize = 25;

#[test]
fn a_power_cut_loses_no_acknowledged_write() {
    let cuts = cases::count(3, 6);
    harness::on_cluster(FaultSpec::three(Disks::Volumes), async |cluster| {
        let mut acked = AckedWrites::default();
        let mut slowest = Duration::ZERO;
        for (number, seed) in rng::rounds("cut", cuts).enumerate() {
            let started = Instant::now();
            run_cut(cluster, seed, number % 3 == 0, &mut acked).await?;
            slowest = slowest.max(started.elapsed());
            if number % CUTS_PER_AUDIT == CUTS_PER_AUDIT - 1 || number + 1 == cuts {
                acked.verify(cluster, "cut-").await?;
            }
        }
        println!(
            "{cuts} cuts, {} acknowledged writes, none lost; the slowest round took {slowest:.1?}",
            acked.count()
        );
        Ok(())
    });
}

/// Cuts the power of all members, or of one that the seed selects.
async fn run_cut(cluster: &mut FaultCluster, seed: u64, all: bool, acked: &mut AckedWrites) -> Result<()> {
    let mut rng = SeededRng::new(seed);
    let recorder = Recorder::default();
    let prefix = format!("cut-{seed}");
    let unique = Workload {
        clients: 5,
        mix: OpMix::WRITES,
        keys: KeyMode::Unique,
        ..Workload::mixed(&prefix)
    };
    let shared = Workload {
        clients: 2,
        ..Workload::mixed(&prefix)
    };
    // In half of the rounds, older data has already been written back when the power fails.
    if rng.percent(50) {
        cluster.volumes.iter().try_for_each(|volume| volume.sync())?;
    }
    let mut unique = Load::start(cluster, &unique, &rng.fork(0), &recorder)?;
    let shared = Load::start(cluster, &shared, &rng.fork(1), &recorder)?;
    unique.wait_for(100 + rng.below(300)).await?;
    let leader = cluster.leader().await?;
    let (victims, target) = if all {
        (vec![0, 1, 2], "all members")
    } else if rng.percent(50) {
        (vec![leader], "the leader")
    } else {
        (vec![(leader + 1 + rng.index(2)) % 3], "a follower")
    };
    power_cycle(cluster, &victims)?;
    cluster.wait_all_ready().await?;
    unique.wait_for(50).await?;
    unique.stop().await?;
    shared.stop().await?;
    harness::verify(cluster, &prefix, &recorder, &format!("cut {seed} of {target}")).await;
    acked.extend_from(&recorder);
    Ok(())
}

/// Cuts the power of the volumes, kills the members, remounts the volumes and restarts the members.
fn power_cycle(cluster: &mut FaultCluster, victims: &[usize]) -> Result<()> {
    victims.iter().try_for_each(|number| cluster.volumes[*number].cut_power())?;
    victims.iter().try_for_each(|number| cluster.member(*number).kill())?;
    for number in victims {
        cluster.volumes[*number].restore_power()?;
        cluster.start_member(*number)?;
    }
    Ok(())
}
