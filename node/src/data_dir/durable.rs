//! Files and directories that are there after a power cut: the content is flushed before the name, the name before we go on. And how they
//! are read again.

use std::{
    fs::File,
    io::{ErrorKind, Write},
    path::Path,
};

use serde::Serialize;

use super::error::{DataDirError, io_error};

/// Puts a whole file of JSON in place, or leaves what was there.
pub(super) fn write_json(path: &Path, content: &(impl Serialize + ?Sized)) -> Result<(), DataDirError> {
    let text = serde_json::to_string_pretty(content).expect("numbers and text serialise");
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary).map_err(io_error("create", path))?;
    file.write_all(text.as_bytes()).map_err(io_error("write", path))?;
    file.sync_all().map_err(io_error("flush", path))?;
    std::fs::rename(&temporary, path).map_err(io_error("rename", path))?;
    sync_parent(path)
}

/// A whole file, if it is there. As bytes: a flipped bit need not leave UTF-8 behind, and that is damage, not a failed read.
pub(super) fn read_file(path: &Path) -> Result<Option<Vec<u8>>, DataDirError> {
    match std::fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error("read", path)(error)),
    }
}

/// Makes a directory, if need be.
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

/// Makes the names in a directory durable.
pub(super) fn flush_directory(path: &Path) -> Result<(), DataDirError> {
    let flushed = File::open(path).and_then(|directory| directory.sync_all());
    flushed.map_err(io_error("flush", path))
}
