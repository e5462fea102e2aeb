//! Crash-safe file and directory operations. A file is flushed before it is renamed, and its directory before the call returns.

use std::{
    fs::File,
    io::{ErrorKind, Write},
    path::Path,
};

use serde::Serialize;

use super::error::{DataDirError, io_error};

/// Atomically replaces a file with the JSON encoding of `content`.
pub(super) fn write_json(path: &Path, content: &(impl Serialize + ?Sized)) -> Result<(), DataDirError> {
    let text = serde_json::to_string_pretty(content).expect("numbers and text serialise");
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary).map_err(io_error("create", path))?;
    file.write_all(text.as_bytes()).map_err(io_error("write", path))?;
    file.sync_all().map_err(io_error("flush", path))?;
    std::fs::rename(&temporary, path).map_err(io_error("rename", path))?;
    sync_parent(path)
}

/// Reads a whole file, if it exists. Returns bytes, because invalid UTF-8 must be reported as damage, not as an I/O error.
pub(super) fn read_file(path: &Path) -> Result<Option<Vec<u8>>, DataDirError> {
    match std::fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error("read", path)(error)),
    }
}

/// Durably creates a directory, unless it exists.
pub(super) fn create_directory(path: &Path) -> Result<(), DataDirError> {
    if path.is_dir() {
        return Ok(());
    }
    std::fs::create_dir_all(path).map_err(io_error("create", path))?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> Result<(), DataDirError> {
    flush_directory(match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    })
}

/// Makes the entries of a directory durable.
pub(super) fn flush_directory(path: &Path) -> Result<(), DataDirError> {
    let flushed = File::open(path).and_then(|directory| directory.sync_all());
    flushed.map_err(io_error("flush", path))
}
