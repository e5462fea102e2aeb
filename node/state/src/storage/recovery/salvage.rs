//! Keeps the remaining rows of a damaged database readable: in a temporary copy that skips the damaged batches, and in a copy of each
//! journal that recovery truncates before intact batches.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use super::{
    journal::{self, Journal},
    lock::DatabaseLock,
};
use crate::storage::durable::io_error;
use crate::storage::error::StoreError;

const DAMAGED_EXTENSION: &str = "damaged";

/// Copies a journal that has intact batches after its readable ones. They are needed if the Raft log turns out to lack their entries.
pub(super) fn keep_damaged_journal(directory: &Path, journal: &Journal) {
    let path = journal::path(directory, journal.id);
    let keep = || -> io::Result<()> {
        let mut file = File::open(&path)?;
        let mut rest = Vec::new();
        file.seek(SeekFrom::Start(journal.readable_bytes))?;
        file.read_to_end(&mut rest)?;
        if journal::batches_after_damage(&rest).is_none() {
            return Ok(());
        }

        tracing::warn!(file = %path.display(), offset = journal.readable_bytes, "dropping the rest of a damaged journal");
        let temporary = path.with_extension(format!("tmp.{DAMAGED_EXTENSION}"));
        fs::copy(&path, &temporary)?;
        File::open(&temporary)?.sync_all()?;
        fs::rename(&temporary, path.with_extension(DAMAGED_EXTENSION))?;
        File::open(directory)?.sync_all()
    };
    // A full disk must not stop a member that can recover from its log.
    if let Err(error) = keep() {
        tracing::warn!(file = %path.display(), %error, "cannot keep a copy of a damaged journal");
    }
}

/// Removes the copies of damaged journals from a database. Call it once the Raft log is known to have all later entries. Blocks.
pub fn remove_damaged_journals(directory: &Path) -> Result<(), StoreError> {
    for entry in fs::read_dir(directory).map_err(io_error("list", directory))? {
        let path = entry.map_err(io_error("list", directory))?.path();
        if path.extension().is_some_and(|extension| extension == DAMAGED_EXTENSION) {
            fs::remove_file(&path).map_err(io_error("remove", &path))?;
        }
    }
    Ok(())
}

/// A copy of a closed database. It is removed when dropped.
pub struct SalvageCopy {
    directory: PathBuf,
    /// Keeps a member from deleting the linked files, and another process from using `directory`.
    _original: DatabaseLock,
}

impl SalvageCopy {
    /// Copies the closed database `original` to `directory`, and replaces an earlier copy there. Needs disk space for the journals. Blocks.
    pub fn create(original: &Path, directory: &Path) -> Result<Self, StoreError> {
        let copy = SalvageCopy::unchanged(original, directory)?;
        for id in journal::list(directory).map_err(io_error("list", directory))? {
            let path = journal::path(directory, id);
            skip_damaged_batches(&path).map_err(io_error("rewrite", &path))?;
        }
        Ok(copy)
    }

    pub(super) fn unchanged(original: &Path, directory: &Path) -> Result<Self, StoreError> {
        let copy = SalvageCopy {
            _original: DatabaseLock::acquire(original)?,
            directory: directory.to_owned(),
        };
        copy.remove().map_err(io_error("remove", directory))?;

        let original = std::path::absolute(original).map_err(io_error("find", original))?;
        copy_directory(&original, directory).map_err(io_error("copy the store to", directory))?;
        Ok(copy)
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    fn remove(&self) -> io::Result<()> {
        match fs::remove_dir_all(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

impl Drop for SalvageCopy {
    fn drop(&mut self) {
        // After an error, the next copy replaces the directory.
        let _ = self.remove();
    }
}

fn skip_damaged_batches(path: &Path) -> io::Result<()> {
    let before_truncation = path.with_extension(DAMAGED_EXTENSION);
    if before_truncation.try_exists()? {
        fs::rename(before_truncation, path)?;
    }

    let bytes = fs::read(path)?;
    let (readable, rest) = bytes.split_at(journal::readable_len(&bytes));
    let mut file = File::create(path)?;
    file.write_all(readable)?;
    file.write_all(journal::batches_after_damage(rest).unwrap_or_default())
}

/// Tables and blob files are only linked, because the engine never changes them.
fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    let is_immutable = from.ends_with("tables") || from.ends_with("blobs");
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else if is_immutable {
            symlink(entry.path(), target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
