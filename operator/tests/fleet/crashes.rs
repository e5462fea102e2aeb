//! The operator is killed before and after its writes, through a cluster's whole life.

use anyhow::{Result, ensure};
use futures::future::try_join_all;

use crate::{
    fleet::{Fleet, Route},
    life::{LIVES, beside_undisturbed, live},
    sizes::{seeded, size},
};

#[test]
fn a_crash_at_any_write_leads_to_the_same_fixed_point() -> Result<()> {
    beside_undisturbed(async {
        let fleet = Fleet::start(Route::Proxied).await?;
        fleet.crash_points.arm(seeded(), size("KVFLEET_CRASH_ONE_IN", 12)).await;
        try_join_all((0..LIVES.len()).map(|number| live(&fleet, number))).await?;
        let deaths = fleet.crash_points.disarm().await;
        println!("the operator was killed {deaths} times");
        ensure!(deaths > 0, "the operator was never killed");
        Ok(())
    })
}
