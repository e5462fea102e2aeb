//! `fenced.json`: whether this member is fenced. A restart must not bring it back into service.

use std::path::Path;

use super::{durable, error::DataDirError};

const FILE: &str = "fenced.json";

/// Keeps it for the next start. Blocking.
///
/// # Errors
/// When the file cannot be written.
pub fn save_fenced(directory: &Path, fenced: bool) -> Result<(), DataDirError> {
    durable::write_json(&directory.join(FILE), &fenced)
}

/// False if the file cannot be read: the operator sees that, and fences again. Blocking.
pub fn load_fenced(directory: &Path) -> bool {
    serde_json::from_slice(&std::fs::read(directory.join(FILE)).unwrap_or_default()).unwrap_or_default()
}
