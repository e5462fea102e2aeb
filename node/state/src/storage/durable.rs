//! Flushes directories and their contents, so that they survive a power loss.

use std::{fs::File, path::Path};

use super::error::StoreError;

pub(super) fn io_error(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> StoreError {
    let path = path.to_owned();
    move |source| StoreError::Io { action, path, source }
}

pub(super) fn flush_directory(directory: &Path) -> Result<(), StoreError> {
    File::open(directory)
        .and_then(|open| open.sync_all())
        .map_err(io_error("flush", directory))
}

/// Recursively flushes a directory and everything in it.
pub(super) fn flush_all(directory: &Path) -> Result<(), StoreError> {
    for entry in std::fs::read_dir(directory).map_err(io_error("list", directory))? {
        let path = entry.map_err(io_error("list", directory))?.path();
        if path.is_dir() {
            flush_all(&path)?;
        } else {
            File::open(&path)
                .and_then(|open| open.sync_all())
                .map_err(io_error("flush", &path))?;
        }
    }
    flush_directory(directory)
}
