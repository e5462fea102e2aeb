//! Replaces a file so that it is either unchanged or complete after a crash.

use std::{
    fs::File,
    io::{self, ErrorKind},
    path::Path,
};

use tempfile::NamedTempFile;

pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."))
}

/// Flushes `temporary`, renames it to `path`, and flushes the directory.
pub fn persist(temporary: NamedTempFile, path: &Path) -> io::Result<()> {
    temporary.as_file().sync_all()?;
    temporary.persist(path)?;
    flush_rename(path)
}

/// Makes a rename to `path` durable.
pub fn flush_rename(path: &Path) -> io::Result<()> {
    let flushed = File::open(directory_of(path)).and_then(|directory| directory.sync_all());
    flushed.or_else(|error| match error.kind() {
        // Some file systems cannot flush a directory, and a write-only directory cannot be opened.
        ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::PermissionDenied => Ok(()),
        _ => Err(error),
    })
}
