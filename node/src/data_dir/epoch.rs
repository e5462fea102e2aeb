//! Persists the highest operator epoch that this member has received in `epoch.json`. The file stays when the data is moved aside.

use std::path::Path;

use super::{durable, error::DataDirError};

const FILE: &str = "epoch.json";

/// Durably stores the epoch. Blocking.
pub fn save_epoch(directory: &Path, epoch: u64) -> Result<(), DataDirError> {
    durable::write_json(&directory.join(FILE), &epoch)
}

/// Returns 0 if the file is missing or unreadable: the operator's next request carries the epoch again. Blocking.
pub fn load_epoch(directory: &Path) -> u64 {
    let text = std::fs::read(directory.join(FILE)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}
