//! A partition that lasts: both sides go on as they can, and agree after it is healed.

use std::time::{Duration, Instant};

use kvfleet_proof::{
    dice::{self, Dice},
    fleet::{Disks, Shape},
    history::{Load, Plan, Recorder},
    verdict,
};

/// covers row 102
#[test]
fn members_converge_after_a_long_partition() {
    let lasts = Duration::from_secs(dice::count("KVFLEET_PARTITION_SECONDS", 4) as u64);
    let seed = dice::seed();
    println!("partitions of {lasts:?}: KVFLEET_SEED={seed}");
    verdict::on_fleet(Shape::three(Disks::Shared), async |fleet| {
        let dice = Dice::new(seed);
        for (number, of_leader) in [(0, false), (1, true)] {
            let recorder = Recorder::default();
            let prefix = format!("partition-{number}");
            let mut load = Load::start(fleet, &Plan::mixed(&prefix), &dice.fork(number), &recorder)?;
            load.more(200).await?;
            let leader = fleet.leader().await?;
            let alone = if of_leader { leader } else { (leader + 1) % 3 };
            let begun = Instant::now();
            fleet.network.isolate(alone)?;
            tokio::time::sleep(lasts / 2).await;
            // The majority serves meanwhile.
            load.more(200).await?;
            tokio::time::sleep(lasts.saturating_sub(begun.elapsed())).await;
            load.stop().await?;
            fleet.network.heal()?;
            let who = if of_leader { "the leader" } else { "a follower" };
            println!("{who} was isolated for {lasts:?}");
            verdict::converge(fleet, &prefix, verdict::CONVERGENCE_LIMIT).await?;
            verdict::judge(fleet, &prefix, &recorder, &format!("partition of {who}")).await;
        }
        Ok(())
    });
}
