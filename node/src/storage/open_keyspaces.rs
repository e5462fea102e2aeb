//! The keyspaces of an open fjall database, as handles that its store, its readers and the watch over its flushes share. The files are kept
//! as long as one of them has the handles. Absent: batches and snapshots (`fjall_store`).

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use fjall::{AbstractTree as _, Database, KeyspaceCreateOptions, KvSeparationOptions};

use super::{
    error::StoreError,
    format,
    keyspace::{Keyspace, PerKeyspace},
};

/// All journals together; a memtable that holds one back is flushed. Bounds recovery after a crash to about a second.
pub(super) const JOURNAL_BYTES: u64 = 128 << 20;

/// The memtable that a keyspace is written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Memtable {
    /// Whose.
    pub(super) keyspace: &'static str,
    /// Which: another one once it was handed to a flush.
    pub(super) id: u64,
    /// What it holds.
    pub(super) bytes: u64,
    /// What it may hold.
    pub(super) limit: u64,
}

/// The directory of a database. Retired, it is removed when nothing reads from it any more.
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
        // The last reader may be on an async thread, and this takes a while. Left undone, the next start does it.
        let removal = std::thread::Builder::new().name("remove-store".to_owned());
        let _ = removal.spawn(move || drop(std::fs::remove_dir_all(directory)));
    }
}

/// The engine's handles.
pub(super) struct OpenKeyspaces {
    handles: PerKeyspace<fjall::Keyspace>,
    // Last, so that it goes when the files are closed.
    dir: DatabaseDir,
}

impl OpenKeyspaces {
    /// `meta` first: when its rows are of another format, nothing else is made beside them.
    pub(super) fn open(database: &Database, directory: &Path) -> Result<Self, StoreError> {
        let handles = PerKeyspace::try_new(|keyspace| {
            let open = database.keyspace(keyspace.name(), || options(keyspace));
            let handle = open.map_err(StoreError::open(directory))?;
            if keyspace == Keyspace::Meta {
                let row = handle.get(format::FORMAT_KEY).map_err(StoreError::read(keyspace))?;
                format::check(row.as_deref())?;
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

    /// Another database has taken its place: its files go when nothing reads from them any more.
    pub(super) fn retire(&self) {
        self.dir.retired.store(true, Ordering::Release);
    }

    /// The memtables that are written to.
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

/// How a keyspace is made. fjall stores this with it: a change here reaches only directories made later.
fn options(keyspace: Keyspace) -> KeyspaceCreateOptions {
    let options = keyspace.options();
    // Reads mostly find their key, so the last level goes without a filter.
    let base = KeyspaceCreateOptions::default()
        .max_memtable_size(options.memtable_bytes)
        .expect_point_read_hits(true);
    let separated = |from| KvSeparationOptions::default().separation_threshold(from);
    base.with_kv_separation(options.blob_threshold.map(separated))
}
