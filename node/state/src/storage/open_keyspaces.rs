//! Keyspace handles of an open fjall database, shared by the store, its readers and the flush monitor. The database's files are kept as
//! long as any of them holds the handles.

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use fjall::{AbstractTree as _, Database};

use super::{
    error::StoreError,
    keyspace::{Keyspace, PerKeyspace},
    options::options,
};

/// Limit of all journals together. Above it, all memtables are flushed. This bounds crash recovery to about a second.
pub(super) const JOURNAL_BYTES: u64 = 128 << 20;

/// Statistics of a keyspace's active memtable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Memtable {
    pub(super) keyspace: &'static str,
    /// Changes when the memtable is rotated for a flush.
    pub(super) id: u64,
    pub(super) bytes: u64,
    /// Size in bytes at which it should be flushed.
    pub(super) limit: u64,
}

/// Removes the directory of a retired database when dropped.
struct DatabaseDir {
    directory: PathBuf,
    retired: AtomicBool,
}

impl Drop for DatabaseDir {
    fn drop(&mut self) {
        if !self.retired.load(Ordering::Acquire) {
            return;
        }
        let directory = std::mem::take(&mut self.directory);
        // Removal is slow, and the last reader may be on an async thread. If it fails, the next start removes the directory.
        let removal = std::thread::Builder::new().name("remove-store".to_owned());
        let _ = removal.spawn(move || drop(std::fs::remove_dir_all(directory)));
    }
}

pub(crate) struct OpenKeyspaces {
    handles: PerKeyspace<fjall::Keyspace>,
    // Declared last, so that it is dropped after the files are closed.
    dir: DatabaseDir,
}

impl OpenKeyspaces {
    /// Opens `meta` first and checks the format, so that no keyspace is created in a store of another format.
    pub(super) fn open(database: &Database, directory: &Path) -> Result<Self, StoreError> {
        let handles = PerKeyspace::try_new(|keyspace| {
            let open = database.keyspace(keyspace.name(), || options(keyspace));
            let handle = open.map_err(StoreError::open(directory))?;
            if keyspace == Keyspace::Meta {
                let row = handle.get(FORMAT_KEY).map_err(StoreError::read(keyspace))?;
                check_format(row.as_deref())?;
            }
            Ok::<_, StoreError>(handle)
        })?;
        Ok(OpenKeyspaces {
            handles,
            dir: DatabaseDir {
                directory: directory.to_owned(),
                retired: AtomicBool::new(false),
            },
        })
    }

    /// Marks the database as replaced. Its files are removed once the last reader is dropped.
    pub(super) fn retire(&self) {
        self.dir.retired.store(true, Ordering::Release);
    }

    /// Returns the statistics of all active memtables.
    pub(super) fn memtables(&self) -> Vec<Memtable> {
        let memtable = |keyspace: Keyspace| {
            let active = self.get(keyspace).tree.active_memtable();
            Memtable {
                keyspace: keyspace.name(),
                id: active.id(),
                bytes: active.size(),
                limit: keyspace.options().memtable_bytes,
            }
        };
        Keyspace::ALL.into_iter().map(memtable).collect()
    }

    pub(super) fn get(&self, keyspace: Keyspace) -> &fjall::Keyspace {
        self.handles.get(keyspace)
    }
}

/// The format that this release reads and writes. Raise it for layout changes that older releases cannot read, but not for a new field or
/// keyspace.
pub const FORMAT: u64 = 2;

/// Key of the format number in `meta`. The value is a plain `u64` without a leading format byte.
pub const FORMAT_KEY: &[u8] = b"format";

/// Checks the value of the format row. Returns true if the format is supported, and false if the row is missing. It is checked before
/// any other keyspace is opened, so that a store of another format is not modified.
///
/// # Errors
/// [`StoreError::OlderFormat`], [`StoreError::NewerFormat`], [`StoreError::Damaged`].
pub fn check_format(row: Option<&[u8]>) -> Result<bool, StoreError> {
    let Some(row) = row else { return Ok(false) };
    let damaged = |reason| StoreError::damaged(Keyspace::Meta, reason);
    let bytes = <[u8; 8]>::try_from(row).map_err(|_| damaged("the format is not eight bytes"))?;
    match u64::from_be_bytes(bytes) {
        0 => Err(damaged("format 0 was never written")),
        FORMAT => Ok(true),
        found if found < FORMAT => Err(StoreError::OlderFormat { found }),
        found => Err(StoreError::NewerFormat { found, supported: FORMAT }),
    }
}
