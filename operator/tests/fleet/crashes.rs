//! Kills the operator before and after its writes, in every workflow.

use std::{collections::BTreeSet, time::Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;

use crate::{
    harness::Fleet,
    params::{seeded_rng, steps_per_fault},
    run::TestRun,
    workflows::{SCENARIOS, Workflow, run_scenario, with_baseline},
};

#[test]
#[ignore = "slow"]
fn crash_at_any_write_leads_to_the_same_fixed_point() -> Result<()> {
    with_baseline(async {
        let fleet = Fleet::start().await?;
        match steps_per_fault() {
            1 => crash_at_every_write(&fleet, &SCENARIOS).await,
            one_in => crash_at_random_writes(&fleet, one_in).await,
        }
    })
}

#[test]
fn cluster_and_tenants_are_created_despite_a_crash_at_every_write() -> Result<()> {
    with_baseline(async {
        let fleet = Fleet::start().await?;
        crash_at_every_write(&fleet, &[&[Workflow::Formation, Workflow::TenantCreation]]).await
    })
}

async fn crash_at_random_writes(fleet: &Fleet, one_in: u64) -> Result<()> {
    fleet.crash_points.arm(seeded_rng(), one_in).await;
    try_join_all((0..SCENARIOS.len()).map(|number| run_scenario(fleet, number))).await?;
    let kills = fleet.crash_points.disarm().await;
    println!("the operator was killed {kills} times");
    ensure!(kills > 0, "the operator was never killed");
    Ok(())
}

/// Runs the scenarios sequentially. Each operator process reaches only one write, so concurrent scenarios would starve each other.
/// Each of `scenarios` is a prefix of the one at the same position in [`SCENARIOS`].
async fn crash_at_every_write(fleet: &Fleet, scenarios: &[&[Workflow]]) -> Result<()> {
    let mut visited = BTreeSet::new();
    for (scenario, workflows) in scenarios.iter().copied().enumerate() {
        let run = TestRun::new(fleet, scenario as u64).await?;
        for workflow in workflows {
            if !visited.insert(workflow) {
                workflow.run_and_compare(&run, scenario).await?;
                continue;
            }
            let start = Instant::now();
            fleet.crash_points.arm(fastrand::Rng::new(), 1).await;
            workflow.run_and_compare(&run, scenario).await?;
            let kills = fleet.crash_points.disarm().await;
            println!("{workflow:?}: killed {kills} times in {:.1?}", start.elapsed());
            ensure!(kills > 0, "the operator was never killed in {workflow:?}");
        }
    }
    Ok(())
}
