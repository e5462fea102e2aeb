//! The operator is killed before and after its writes, in every workflow.

use std::{collections::BTreeSet, time::Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;

use crate::{
    fleet::{Fleet, Route},
    life::{LIVES, beside_undisturbed, live},
    run::Run,
    sizes::{seeded, size},
};

/// covers row 146
#[test]
fn a_crash_at_any_write_leads_to_the_same_fixed_point() -> Result<()> {
    beside_undisturbed(async {
        let fleet = Fleet::start(Route::Proxied).await?;
        match size("KVFLEET_CRASH_ONE_IN", 12) {
            1 => at_every_write(&fleet).await,
            one_in => at_random_writes(&fleet, one_in).await,
        }
    })
}

async fn at_random_writes(fleet: &Fleet, one_in: u64) -> Result<()> {
    fleet.crash_points.arm(seeded(), one_in).await;
    try_join_all((0..LIVES.len()).map(|number| live(fleet, number))).await?;
    let deaths = fleet.crash_points.disarm().await;
    println!("the operator was killed {deaths} times");
    ensure!(deaths > 0, "the operator was never killed");
    Ok(())
}

/// One life after the other: each process gets to one write, so lives side by side would starve each other.
async fn at_every_write(fleet: &Fleet) -> Result<()> {
    let mut visited = BTreeSet::new();
    for (life, workflows) in LIVES.into_iter().enumerate() {
        let run = Run::new(fleet, life as u64).await?;
        for workflow in workflows {
            if !visited.insert(workflow) {
                workflow.go_through(&run, life).await?;
                continue;
            }
            let begun = Instant::now();
            fleet.crash_points.arm(fastrand::Rng::new(), 1).await;
            workflow.go_through(&run, life).await?;
            let deaths = fleet.crash_points.disarm().await;
            println!("{workflow:?}: killed {deaths} times in {:.1?}", begun.elapsed());
            ensure!(deaths > 0, "the operator was never killed in {workflow:?}");
        }
    }
    Ok(())
}
