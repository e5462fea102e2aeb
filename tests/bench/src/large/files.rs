//! Keeps a loaded data directory, and copies it for a later run.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};

/// Moves `data` to `kept`, which exists only once it is complete.
pub(super) fn keep(data: &Path, kept: &Path) -> Result<()> {
    let partial = kept.with_extension("partial");
    run(Command::new("mv").args(["--no-target-directory", "--"]).args([data, &partial]))?;
    Ok(fs::rename(partial, kept)?)
}

/// Copies `kept` to `data`, and evicts the copy from the page cache. Its pages would otherwise count against another cgroup's limit.
pub(super) fn copy_uncached(kept: &Path, data: &Path) -> Result<()> {
    run(Command::new("cp").args(["--archive", "--"]).args([kept, data]))?;
    evict(data)
}

fn evict(path: &Path) -> Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| evict(&entry?.path()));
    }
    let file = fs::File::open(path)?;
    file.sync_data()?;
    run(Command::new("dd").args(["iflag=nocache", "count=0"]).stdin(file))
}

/// Runs a tool. If it fails, the error includes its stderr.
pub(super) fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}
