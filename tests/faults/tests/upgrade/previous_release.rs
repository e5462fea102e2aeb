//! Builds the `kvnode` of the previous release, which is the last line of `tests/compat/releases`. `KVFLEET_RELEASE` selects another one.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use kvfleet_proof::fleet::Binary;

/// Builds the previous release unless it is cached, with the same profile as the binary under test.
pub fn binary() -> Result<Binary> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"));
    let releases = std::fs::read_to_string(directory.join("../compat/releases")).context("tests/compat/releases")?;
    let version = std::env::var("KVFLEET_RELEASE").unwrap_or_default();
    let release = releases.lines().rfind(|line| line.starts_with(&version));
    let commit = release.and_then(|line| line.split_whitespace().last());
    binary_at(commit.context("KVFLEET_RELEASE must be a version in tests/compat/releases")?)
}

/// Like `binary`, for any commit.
pub fn binary_at(commit: &str) -> Result<Binary> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"));
    Binary::from_path(&build(directory, commit, profile(&Binary::under_test()?.path))?)
}

/// Returns the cargo profile of a binary. Both versions use the same profile, so that only their code differs.
fn profile(path: &Path) -> &'static str {
    let directory = path.parent().and_then(Path::file_name);
    if directory.is_some_and(|directory| directory == "release") {
        "release"
    } else {
        "debug"
    }
}

fn build(directory: &Path, commit: &str, profile: &str) -> Result<PathBuf> {
    let output = Command::new(directory.join("../../dev/before")).args([commit, profile]).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "dev/before {commit} {profile}: {stderr}");
    Ok(PathBuf::from(String::from_utf8(output.stdout)?.trim()))
}
