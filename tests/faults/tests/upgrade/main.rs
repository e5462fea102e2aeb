//! Upgrade tests: the previous release and this version run in one group, under load and faults.
//!
//! A test runs one round, in which the group has mixed versions for 15 s. `KVFLEET_SCALE` multiplies the rounds, and that time up to two
//! minutes. Every round prints its seed. `KVFLEET_SEED` repeats the same member order and the same faults, though not
//! the same interleaving. The requirements are those of the fault tests (CONTRIBUTING.md).
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

mod migration;
mod previous_release;
mod rolling;
mod round;

use std::time::Duration;

use kvfleet_faults::{fault_cluster::Binary, harness, rng};
use kvfleet_harness::cases;

#[test]
fn previous_release_and_this_version_run_in_one_group() {
    let rounds = cases::scaled(1);
    let mixed = Duration::from_secs(cases::scaled(15_u64).min(120));
    harness::run(async {
        let versions = round::Versions {
            previous: previous_release::binary()?,
            current: Binary::under_test()?,
        };
        println!("old version: {:?}", versions.previous);
        for seed in rng::rounds("upgrade", rounds) {
            round::run(&versions, seed, mixed).await?;
        }
        Ok(())
    });
}
