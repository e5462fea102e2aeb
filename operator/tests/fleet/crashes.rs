//! The operator is killed before and after its writes, through a cluster's whole life.

use std::time::Instant;

use anyhow::{Result, ensure};

use crate::{
    fleet::{Fleet, Route},
    life::{LIFE, beside_undisturbed},
    run::Run,
    sizes::{seeded, size},
};

#[test]
fn a_crash_at_any_write_leads_to_the_same_fixed_point() -> Result<()> {
    beside_undisturbed(async {
        let (mut random, one_in) = (seeded(), size("KVFLEET_CRASH_ONE_IN", 8));
        let fleet = Fleet::start(Route::Proxied).await?;
        let run = Run::new(&fleet, 0).await?;
        let mut all = 0;
        for workflow in LIFE {
            let begun = Instant::now();
            fleet.crash_points.arm(random.fork(), one_in).await;
            workflow.go_through(&run).await?;
            let deaths = fleet.crash_points.disarm().await;
            println!("{workflow:?}: killed {deaths} times in {:.1?}", begun.elapsed());
            all += deaths;
        }
        ensure!(all > 0, "the operator was never killed");
        Ok(())
    })
}
