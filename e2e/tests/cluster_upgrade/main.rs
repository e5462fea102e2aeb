//! Upgrades the chart, operator and members from the release in `KVFLEET_RELEASE` to this version: `make test-upgrade-cluster`.
//!
//! This is a separate test binary because it replaces the operator and the CRDs.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

mod rolling;
mod steps;
mod stop_all;

use anyhow::{Context, Result};
use kvfleet_e2e::chart;

#[test]
fn a_release_is_upgraded() -> Result<()> {
    let release = std::env::var("KVFLEET_RELEASE").context("KVFLEET_RELEASE names no release: run `make test-upgrade-cluster`")?;
    // Dropped last, so that a failing test prints the log of the operator that failed.
    let _restore = chart::RestoreGuard;
    steps::install(&release)?;
    match release.as_str() {
        stop_all::RELEASE => stop_all::upgrade_with_full_stop(),
        _ => rolling::upgrade_and_roll_back(&release),
    }
}
