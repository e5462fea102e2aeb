//! Upgrade tests: the previous release and this version run in one group, under load and faults.
//!
//! A test runs `KVFLEET_UPGRADES` rounds, in each of which the group has mixed versions for `KVFLEET_MIXED_SECONDS`. `KVFLEET_SIZE=long`
//! raises the defaults of both. Every round prints its seed. `KVFLEET_SEED` repeats the same member order and the same faults, though not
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
    run_rounds(previous_release::binary);
}

/// The previous release may support every level, so this version with `--max-level` stands in for an older one.
#[test]
#[ignore = "slow"]
fn older_version_refuses_to_start_after_the_level_is_raised() {
    run_rounds(|| Ok(Binary::under_test()?.with_args(["--max-level=1"])));
}

fn run_rounds(older: fn() -> anyhow::Result<Binary>) {
    let rounds = cases::size("KVFLEET_UPGRADES", 1, 20);
    let mixed = Duration::from_secs(cases::size("KVFLEET_MIXED_SECONDS", 15, 120) as u64);
    harness::run(async {
        let versions = round::Versions {
            previous: older()?,
            current: Binary::under_test()?,
        };
        println!("old version: {:?}", versions.previous);
        for seed in rng::rounds("upgrade", rounds) {
            round::run(&versions, seed, mixed).await?;
        }
        Ok(())
    });
}
