//! The proof of upgrades: the previous release and this version, mixed in one group, under load and faults.
//!
//! `make upgrade` runs one round, `make test-upgrade` many (`KVFLEET_UPGRADES` rounds, `KVFLEET_MIXED_SECONDS` of each with both programs in
//! the group). Every round prints its seed; `KVFLEET_SEED` repeats it: the same members in the same order and the same faults,
//! though not the same interleaving. Needs what the fault tests need (CONTRIBUTING.md).
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

mod before;
mod migration;
mod refusal;
mod rolling;
mod round;

use std::time::Duration;

use kvfleet_proof::{dice, fleet::Program, verdict};

#[test]
fn the_previous_release_and_this_version_make_one_group() {
    mix_with(before::program);
}

/// The previous release may know every level, so this version with `--max-level` plays the older one.
///
/// covers row 16
#[test]
fn two_versions_make_one_group_and_the_older_is_refused_once_the_level_is_raised() {
    mix_with(|| Ok(Program::under_test()?.with(["--max-level=1"])));
}

fn mix_with(older: fn() -> anyhow::Result<Program>) {
    let rounds = dice::count("KVFLEET_UPGRADES", 1);
    let mixed = Duration::from_secs(dice::count("KVFLEET_MIXED_SECONDS", 15) as u64);
    verdict::run(async {
        let programs = round::Programs {
            before: older()?,
            this: Program::under_test()?,
        };
        println!("before: {:?}", programs.before);
        for seed in dice::rounds("upgrade", rounds) {
            round::run(&programs, seed, mixed).await?;
        }
        Ok(())
    });
}
