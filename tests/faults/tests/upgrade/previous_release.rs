//! Builds the `kvnode` of the previous release, which is the last line of `tests/compat/releases`.

use std::{path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use kvfleet_faults::fault_cluster::Binary;

pub fn binary() -> Result<Binary> {
    binary_of("")
}

/// Builds the last release whose version starts with `version`, unless it is cached.
pub fn binary_of(version: &str) -> Result<Binary> {
    let releases = include_str!("../../../compat/releases");
    let release = releases.lines().rfind(|line| line.starts_with(version));
    let commit = release.and_then(|line| line.split_whitespace().last());
    let commit = commit.with_context(|| format!("tests/compat/releases has no version {version}"))?;
    // Both versions use the same cargo profile, so that only their code differs.
    let is_optimized = Binary::under_test()?.path.parent().is_some_and(|path| path.ends_with("release"));
    let profile = if is_optimized { "release" } else { "debug" };
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../dev/before");
    let output = Command::new(script).args([commit, profile]).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "dev/before {commit} {profile}: {stderr}");
    Binary::from_path(Path::new(String::from_utf8(output.stdout)?.trim()))
}
