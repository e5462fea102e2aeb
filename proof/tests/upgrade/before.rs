//! The `kvnode` of the previous release, which is the last line of `compat/releases`.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use kvfleet_proof::fleet::Program;

/// Builds it unless it is cached, in the profile of the program under test.
pub fn program() -> Result<Program> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let releases = std::fs::read_to_string(folder.join("../compat/releases")).context("compat/releases")?;
    let commit = releases.split_whitespace().last().context("compat/releases names no release")?;
    of_commit(commit)
}

/// The same for any commit.
pub fn of_commit(commit: &str) -> Result<Program> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    Program::at(&build(folder, commit, profile(&Program::under_test()?.path))?)
}

/// What is compared is two programs, not two ways to compile.
fn profile(program: &Path) -> &'static str {
    let folder = program.parent().and_then(Path::file_name);
    if folder.is_some_and(|folder| folder == "release") {
        "release"
    } else {
        "debug"
    }
}

fn build(folder: &Path, commit: &str, profile: &str) -> Result<PathBuf> {
    let output = Command::new(folder.join("../dev/before")).args([commit, profile]).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "dev/before {commit} {profile}: {said}");
    Ok(PathBuf::from(String::from_utf8(output.stdout)?.trim()))
}
