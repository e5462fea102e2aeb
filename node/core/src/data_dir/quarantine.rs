//! Records in `quarantine.json` that a running member has found its own data damaged. `lifecycle` acts on it at the next start.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{durable, error::DataDirError};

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
