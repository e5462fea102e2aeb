//! Isolates one member for a long time. The majority must keep serving, and all members must converge after the partition heals.

use std::time::{Duration, Instant};

use kvfleet_local_cluster::cases;
use kvfleet_proof::{
    fault_cluster::{Disks, FaultSpec},
    harness,
    history::{Load, Recorder, Workload},
    rng::{self, SeededRng},
};

#[test]
fn members_converge_after_a_long_partition() {
    let duration = Duration::from_secs(cases::size("KVFLEET_PARTITION_SECONDS", 4, 30) as u64);
    let seed = rng::seed();
    println!("partitions of {duration:?}: KVFLEET_SEED={seed}");
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let rng = SeededRng::new(seed);
        for (number, isolate_leader) in [(0, false), (1, true)] {
            let recorder = Recorder::default();
            let prefix = format!("partition-{number}");
            let mut load = Load::start(cluster, &Workload::mixed(&prefix), &rng.fork(number), &recorder)?;
            load.wait_for(200).await?;
            let leader = cluster.leader().await?;
            let isolated = if isolate_leader { leader } else { (leader + 1) % 3 };
            let started = Instant::now();
            cluster.network.isolate(isolated)?;
            tokio::time::sleep(duration / 2).await;
            // The majority must keep serving.
            load.wait_for(200).await?;
            tokio::time::sleep(duration.saturating_sub(started.elapsed())).await;
            load.stop().await?;
            cluster.network.heal()?;
            let role = if isolate_leader { "the leader" } else { "a follower" };
            println!("{role} was isolated for {duration:?}");
            harness::converge(cluster, &prefix, harness::CONVERGENCE_LIMIT).await?;
            harness::verify(cluster, &prefix, &recorder, &format!("partition of {role}")).await;
        }
        Ok(())
    });
}
