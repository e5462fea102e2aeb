//! Persists the fenced flag in `fenced.json`, so that a restart does not return a fenced member to service.

use std::path::Path;

use super::{durable, error::DataDirError};

const FILE: &str = "fenced.json";

/// Durably stores the flag. Blocking.
pub fn save_fenced(directory: &Path, fenced: bool) -> Result<(), DataDirError> {
    durable::write_json(&directory.join(FILE), &fenced)
}

/// Returns false if the file is missing or unreadable: the operator notices, and fences the member again. Blocking.
pub fn load_fenced(directory: &Path) -> bool {
    serde_json::from_slice(&std::fs::read(directory.join(FILE)).unwrap_or_default()).unwrap_or_default()
}
