//! An open fjall database, shared by the store that writes to it and the threads that maintain it.

use std::{
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use fjall::{AbstractTree as _, Database, PersistMode, Snapshot};

use super::{
    error::StoreError,
    keyspace::{Keyspace, PerKeyspace},
    open_keyspaces::{JOURNAL_BYTES, OpenKeyspaces},
    options,
    pacing::CompactionPacer,
    recovery::{self, MarkWriter, OnInconsistency},
    row_cache::RowCache,
    sealing::{Batch, Sealer},
    tree_usage::TreeUsage,
};
use crate::{
    locked::Locked,
    resources::{
        descriptors::FdBudget,
        memory::{self, MemoryBudget},
    },
};

/// Independent of the CPU count, because a single worker deadlocks when it waits for space in the queue that only it drains. With several
/// workers, the first only flushes, and spins while all others compact; so one flushes and two compact. [`super::flush_monitor`] covers the
/// remaining risk.
pub(super) const WORKER_THREADS: usize = 3;
const _: () = assert!(WORKER_THREADS >= 2, "a single worker can deadlock");
/// Size at which fjall starts a new journal file. It is not configurable, and a file is deleted only as a whole.
const JOURNAL_FILE_BYTES: u64 = 64_000_000;
/// A key that no keyspace uses. Deleting it advances the sequence number and changes no row.
const UNUSED_KEY: &[u8] = &[0xff];

/// The snapshot after one batch. It may be replaced by a later snapshot of the same rows.
pub(super) type BatchSnapshot = Arc<ArcSwap<Snapshot>>;

/// The database with its keyspaces.
pub(crate) struct Engine {
    /// Locked while a batch is committed.
    latest: Locked<BatchSnapshot>,
    /// Locked after `latest`, while a batch is committed or a memtable is sealed.
    pub(super) sealer: Locked<Sealer>,
    pub(super) database: Database,
    pub(super) keyspaces: Arc<OpenKeyspaces>,
    marks: Arc<MarkWriter>,
    pub(super) row_cache: Arc<RowCache>,
    pub(super) directory: PathBuf,
    /// Bytes of keys and values written since the database was opened.
    pub(super) written_bytes: AtomicU64,
    /// Bytes of deleted rows whose space has not been reclaimed.
    pub(super) deleted_bytes: PerKeyspace<AtomicU64>,
}

impl Engine {
    pub(super) fn open(directory: &Path, on_inconsistency: OnInconsistency) -> Result<Self, StoreError> {
        memory::expect_table_bytes(table_bytes(directory));
        let engine = Engine::open_unchanged(directory, on_inconsistency)?;
        let handles = Keyspace::ALL.into_iter().map(|keyspace| (keyspace, engine.keyspaces.get(keyspace)));
        let outdated = handles.filter(|(keyspace, handle)| options::is_outdated(*keyspace, handle));
        let ids: Vec<_> = outdated.map(|(_, handle)| handle.id()).collect();
        if ids.is_empty() {
            return Ok(engine);
        }
        drop(engine);
        if let Err(error) = options::upgrade(directory, ids) {
            tracing::warn!(%error, "cannot enable the store's filters; new keys are written more slowly, and the next start tries again");
        }
        Engine::open_unchanged(directory, on_inconsistency)
    }

    fn open_unchanged(directory: &Path, on_inconsistency: OnInconsistency) -> Result<Self, StoreError> {
        let marks = Arc::new(recovery::prepare(directory, on_inconsistency)?);
        let pacer = CompactionPacer::default();
        let database = Database::builder(directory)
            .with_compaction_filter_factories(Arc::new(pacer.assigner()))
            .cache_size(MemoryBudget::current().block_cache)
            // At this limit, fjall would seal memtables without a sync. `write` enforces it instead.
            .max_journaling_size(u64::MAX)
            .worker_threads(WORKER_THREADS)
            .max_cached_files(Some(FdBudget::current().store))
            .open()
            .map_err(StoreError::open(directory))?;
        let keyspaces = Arc::new(OpenKeyspaces::open(&database, directory)?);
        pacer.attach(&keyspaces, marks.flush_marker(&keyspaces));
        Ok(Engine {
            latest: Locked::new(Arc::new(ArcSwap::from_pointee(database.snapshot()))),
            sealer: Locked::new(Sealer::default()),
            database,
            keyspaces,
            marks,
            row_cache: Arc::new(RowCache::new(MemoryBudget::current().row_cache)),
            directory: directory.to_owned(),
            written_bytes: AtomicU64::new(0),
            deleted_bytes: PerKeyspace::new(|_| AtomicU64::new(0)),
        })
    }

    /// The snapshot after the last batch.
    pub(super) fn latest(&self) -> BatchSnapshot {
        Arc::clone(&self.latest.lock())
    }

    pub(super) fn batch(&self) -> Batch<'_> {
        Batch::new(&self.database, &self.keyspaces)
    }

    /// Commits `batch` and returns the snapshot after it.
    pub(super) fn commit(&self, batch: Batch<'_>) -> fjall::Result<BatchSnapshot> {
        let mut latest = self.latest.lock();
        if batch.is_empty() {
            return Ok(Arc::clone(&latest));
        }
        self.write(batch)?;
        *latest = Arc::new(ArcSwap::from_pointee(self.database.snapshot()));
        Ok(Arc::clone(&latest))
    }

    /// The caller must hold the lock of `latest`.
    fn write(&self, batch: Batch<'_>) -> fjall::Result<()> {
        let mut sealer = self.sealer.lock();
        let commit = |rows| self.marks.commit(rows, &self.database, &self.keyspaces);
        let has_started_journal = sealer.commit(&self.database, batch, commit)?;

        // fjall deletes a full journal once all its rows are in tables.
        if has_started_journal && self.database.journal_count() as u64 > JOURNAL_BYTES / JOURNAL_FILE_BYTES {
            for keyspace in Keyspace::ALL {
                sealer.seal(&self.database, self.keyspaces.get(keyspace))?;
            }
        }
        Ok(())
    }

    /// Writes a no-op tombstone into the memtables of `keyspaces`, and advances the readers of the last batch past it.
    pub(super) fn touch(&self, keyspaces: &[Keyspace]) -> fjall::Result<()> {
        let mut batch = self.batch();
        for keyspace in keyspaces {
            batch.remove(*keyspace, UNUSED_KEY);
        }
        let latest = self.latest.lock();
        self.write(batch)?;
        latest.store(Arc::new(self.database.snapshot()));
        Ok(())
    }

    /// Writes the current value of `key` again, if it has one, and counts the old copy as deleted. Returns the value's length.
    pub(super) fn rewrite(&self, keyspace: Keyspace, key: &[u8]) -> fjall::Result<u64> {
        let tree = self.keyspaces.get(keyspace);
        // Brings the value into the page cache, so that batches do not wait for this read.
        tree.get(key)?;
        // No batch may change the row between the read and the write.
        let _between_batches = self.latest.lock();
        let Some(value) = tree.get(key)? else { return Ok(0) };
        let length = value.len() as u64;
        self.deleted_bytes.get(keyspace).fetch_add(length, Ordering::Relaxed);
        let mut batch = self.batch();
        batch.insert(keyspace, key, value);
        self.write(batch).map(|()| length)
    }

    /// Deletes the files that compactions have replaced, unless a reader of an earlier batch needs them. fjall does so only when it
    /// rotates a memtable, and only if every open snapshot is newer than the compaction. Neither happens without writes.
    pub(super) fn delete_obsolete_files(&self) -> fjall::Result<()> {
        self.touch(&[Keyspace::Meta])?;
        self.flush(Keyspace::Meta)
    }

    /// Whether replaced files may be left. `meta` does not count: [`Engine::delete_obsolete_files`] itself changes its few bytes.
    pub(super) fn has_obsolete_files(&self) -> bool {
        let mut others = Keyspace::ALL.into_iter().filter(|keyspace| *keyspace != Keyspace::Meta);
        others.any(|keyspace| self.keyspaces.get(keyspace).tree.version_free_list_len() > 0)
    }

    /// Queues the memtable of `keyspace` for a flush, unless it is empty.
    pub(super) fn flush(&self, keyspace: Keyspace) -> fjall::Result<()> {
        // Fails if the database is poisoned. Its workers may then have exited, and the call below would block on their queue.
        self.database.persist(PersistMode::Buffer)?;
        self.sealer.lock().seal(&self.database, self.keyspaces.get(keyspace))
    }

    /// Whether `keyspace` has ever had a table.
    pub(super) fn has_flushed(&self, keyspace: Keyspace) -> bool {
        self.keyspaces.get(keyspace).tree.current_version().id() > 0
    }

    /// Whether a memtable of `keyspace` is queued or being flushed.
    pub(super) fn is_flushing(&self, keyspace: Keyspace) -> bool {
        self.keyspaces.get(keyspace).sealed_memtable_count() > 0
    }

    /// Disk space that the engine needs for its existing data: to fill its journal file, flush its memtables, and rewrite the tables of its
    /// largest keyspace.
    pub(super) fn headroom_bytes(&self) -> u64 {
        let journals = allocated_bytes(&self.directory);
        let trees = Keyspace::ALL.map(|keyspace| self.keyspaces.get(keyspace));
        let largest = trees
            .map(|tree| (TreeUsage::of(tree).table_bytes, tree))
            .into_iter()
            .max_by_key(|(bytes, _)| *bytes);
        // A running compaction, and the tables that it has replaced, already occupy part of the headroom.
        let rewrite = largest.map_or(0, |(bytes, tree)| {
            (2 * bytes).saturating_sub(allocated_bytes(&tree.path().join("tables")))
        });
        JOURNAL_FILE_BYTES.saturating_sub(journals) + self.database.write_buffer_size() + rewrite
    }
}

/// Size of the tables of all keyspaces. The database need not be open.
fn table_bytes(directory: &Path) -> u64 {
    let keyspaces = std::fs::read_dir(directory.join("keyspaces")).into_iter().flatten().flatten();
    keyspaces.map(|keyspace| allocated_bytes(&keyspace.path().join("tables"))).sum()
}

/// Allocated bytes of the files directly in `directory`. Journals are sparse, so their length is misleading.
fn allocated_bytes(directory: &Path) -> u64 {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let files = entries
        .filter_map(|entry| entry.metadata().ok())
        .filter(|metadata| metadata.is_file());
    files.map(|metadata| metadata.blocks() * 512).sum()
}
