//! Records in `quarantine.json` that a running member has found its own data damaged. `lifecycle` acts on it at the next start.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{
    durable,
    error::{DataDirError, io_error},
};

#[derive(Serialize, Deserialize)]
struct QuarantineFile {
    reason: String,
}

pub(super) fn path(directory: &Path) -> PathBuf {
    directory.join("quarantine.json")
}

/// Marks the directory as quarantined. An earlier reason is not overwritten. Blocking.
pub fn quarantine(directory: &Path, reason: &str) -> Result<(), DataDirError> {
    if path(directory).exists() {
        return Ok(());
    }
    durable::write_json(&path(directory), &QuarantineFile { reason: reason.to_owned() })
}

/// Ends a quarantine that release 0.5.0 began for a digest mismatch, without asking the other members. They may all have the same rows.
///
/// The log is not in doubt, so the member may vote. If its rows are damaged, its first scrub leads to a new quarantine with another reason.
pub(super) fn lift_unconfirmed(directory: &Path) -> Result<(), DataDirError> {
    const PREFIXES: [&str; 2] = [
        "a scrub of every row: the rows have digest ",
        "a snapshot cannot be made: the rows have digest ",
    ];
    let is_unconfirmed =
        |reason: &String| PREFIXES.iter().any(|prefix| reason.starts_with(prefix)) && reason.contains("the stored digest is");
    let Some(reason) = reason(directory)?.filter(is_unconfirmed) else {
        return Ok(());
    };
    tracing::warn!(
        reason,
        "leaving the quarantine of an earlier release, to compare the rows with the other members"
    );
    let file = path(directory);
    std::fs::remove_file(&file).map_err(io_error("remove", &file))?;
    durable::flush_directory(directory)
}

/// Returns the reason if the directory is quarantined. A file that cannot be parsed also counts as a quarantine.
pub(super) fn reason(directory: &Path) -> Result<Option<String>, DataDirError> {
    let Some(bytes) = durable::read_file(&path(directory))? else {
        return Ok(None);
    };
    Ok(Some(match serde_json::from_slice(&bytes) {
        Ok(QuarantineFile { reason }) => reason,
        Err(error) => format!("quarantine.json exists but cannot be parsed ({error})"),
    }))
}
