//! Runs system tools such as `ip`, `nft`, `mount` and `losetup`.

use std::process::Command;

use anyhow::{Context, Result, bail};

/// Runs a tool and returns its stdout. If the tool fails, the error includes its stderr.
pub(super) fn run(program: &str, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .with_context(|| format!("{program} is missing: install it (CONTRIBUTING.md, Fault tests)"))?;
    if !output.status.success() {
        bail!(
            "{program} {}: {}: {}",
            arguments.join(" "),
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a tool during cleanup, and only prints a failure.
pub(super) fn run_or_warn(program: &str, arguments: &[&str]) {
    if let Err(error) = run(program, arguments) {
        eprintln!("cleanup failed: {error:#}");
    }
}

/// Returns a wrapper whose process is killed when the thread that spawns it exits, so that no member outlives its test.
pub(super) fn kill_with_parent() -> Vec<String> {
    ["setpriv", "--pdeathsig", "KILL"].map(str::to_owned).into()
}
