//! `epoch.json`: the highest epoch that an operator has shown this member. It stays when the data is put aside.

use std::path::Path;

use super::{durable, error::DataDirError};

const FILE: &str = "epoch.json";

/// Keeps the epoch for the next start. Blocking.
///
/// # Errors
/// When the file cannot be written.
pub fn save_epoch(directory: &Path, epoch: u64) -> Result<(), DataDirError> {
    durable::write_json(&directory.join(FILE), &epoch)
}

/// 0 if there was none, or the file cannot be read: the operator's next call brings it again. Blocking.
pub fn load_epoch(directory: &Path) -> u64 {
    let text = std::fs::read(directory.join(FILE)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}
