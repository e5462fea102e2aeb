//! Store implementation on a fjall database: one directory, one journal, and one LSM tree per keyspace.
//!
//! The Raft log and the vote are not stored here, because fjall drops acknowledged records after some kinds of journal damage. Readers
//! always use a snapshot (see [`super`]).

use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use fjall::{AbstractTree as _, PersistMode, Readable};
use lsm_tree::Guard as _;

use super::{
    budget::{FsSpace, fs_space},
    engine::{BatchSnapshot, Engine},
    error::StoreError,
    flush_monitor::FlushMonitor,
    io_tracker::IoTracker,
    keyspace::Keyspace,
    open_keyspaces::OpenKeyspaces,
    row_cache::RowCache,
    store::{Direction, KeyRange, Reader, ReopeningReader, Row, RowWrite, Rows, Store, StoreManager},
};
use crate::runtime::memory::MemoryBudget;

/// A fjall database with the state machine's keyspaces.
pub struct FjallStore {
    /// `None` during a reopen, and after a failed one.
    opened: Option<OpenDatabase>,
    directory: PathBuf,
    manager: Option<Arc<dyn StoreManager<Store = FjallStore>>>,
    tracker: Arc<IoTracker>,
    monitor: FlushMonitor,
}

struct OpenDatabase {
    snapshot: BatchSnapshot,
    engine: Arc<Engine>,
    cache: Arc<RowCache>,
    /// Number of the last batch, which versions the cached rows.
    batch: u64,
}

impl FjallStore {
    /// Opens or creates the database in `directory`, and flushes the recovered data, so that a power loss cannot undo anything that is read
    /// from it.
    ///
    /// # Errors
    /// [`StoreError::Open`] if another process holds the directory or its files are damaged, [`StoreError::Persist`] if the fsync fails.
    pub fn open(directory: &Path) -> Result<Self, StoreError> {
        let mut store = FjallStore {
            opened: Some(OpenDatabase::new(directory)?),
            directory: directory.to_owned(),
            manager: None,
            tracker: Arc::default(),
            monitor: FlushMonitor::default(),
        };
        store.attach_monitor();
        store.persist()?;
        Ok(store)
    }

    /// Makes the store one of `manager`'s generations, which share `monitor`.
    pub(super) fn with_manager(self, manager: Arc<dyn StoreManager<Store = FjallStore>>, monitor: FlushMonitor) -> Self {
        let store = FjallStore {
            monitor,
            manager: Some(manager),
            ..self
        };
        store.attach_monitor();
        store
    }

    /// Returns the monitor of this store and of any store that replaces it.
    pub fn flush_monitor(&self) -> FlushMonitor {
        self.monitor.clone()
    }

    fn attach_monitor(&self) {
        if let Some(opened) = &self.opened {
            self.monitor.attach(&opened.engine);
        }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) fn tree(&self, keyspace: Keyspace) -> Result<&fjall::Keyspace, StoreError> {
        Ok(self.opened()?.engine.keyspaces.get(keyspace))
    }

    fn opened(&self) -> Result<&OpenDatabase, StoreError> {
        self.opened.as_ref().ok_or(StoreError::Reopening)
    }
}

impl OpenDatabase {
    fn new(directory: &Path) -> Result<Self, StoreError> {
        let engine = Arc::new(Engine::open(directory)?);
        Ok(OpenDatabase {
            snapshot: engine.latest(),
            engine,
            cache: Arc::new(RowCache::new(MemoryBudget::current().row_cache)),
            batch: 0,
        })
    }

    /// Disk space that deleting `key` will free, approximately: the row and its tombstone.
    fn deleted_bytes(&self, keyspace: Keyspace, key: &[u8]) -> u64 {
        let options = keyspace.options();
        let cached = options.cached.then(|| self.cache.get(keyspace, key, self.batch)).flatten();
        let value = match cached {
            Some(row) => row.map_or(0, |row| row.len() as u64),
            // Reads only the index. The next read of the row reports any error.
            None if options.has_large_rows() => self.engine.keyspaces.get(keyspace).size_of(key).ok().flatten().map_or(0, u64::from),
            None => 0,
        };
        2 * key.len() as u64 + value
    }
}

impl Store for FjallStore {
    fn write(&mut self, batch: Vec<RowWrite>) -> Result<(), StoreError> {
        let rows = batch.len();
        let opened = self.opened.as_mut().ok_or(StoreError::Reopening)?;
        let engine = &opened.engine;
        // `Buffer` writes the batch to the operating system, so it survives a process crash without an fsync per batch.
        let mut pending = engine.database.batch().durability(Some(PersistMode::Buffer));
        let (mut written, mut deleted) = (0, Vec::new());
        for RowWrite { keyspace, key, value } in &batch {
            let tree = engine.keyspaces.get(*keyspace);
            written += key.len() + value.as_ref().map_or(0, Bytes::len);
            match value {
                Some(value) => pending.insert(tree, key.as_slice(), value.as_ref()),
                None => {
                    deleted.push((*keyspace, opened.deleted_bytes(*keyspace, key)));
                    pending.remove(tree, key.as_slice());
                }
            }
        }
        // fjall makes a batch visible once it is in the journal. After that, `commit` only waits for lagging flushes or compactions, which
        // can take many seconds.
        let (before, visible) = (engine.database.visible_seqno(), engine.database.clone());
        let committed = self
            .tracker
            .track_until(move || visible.visible_seqno() > before, || engine.commit(pending));
        opened.snapshot = committed.map_err(|source| StoreError::Write { rows, source })?;
        engine.written_bytes.fetch_add(written as u64, Ordering::Relaxed);
        for (keyspace, bytes) in deleted {
            engine.deleted_bytes.get(keyspace).fetch_add(bytes, Ordering::Relaxed);
        }
        let OpenDatabase { cache, batch: number, .. } = opened;
        *number += 1;
        for RowWrite { keyspace, key, value } in batch.iter().filter(|write| write.keyspace.options().cached) {
            cache.on_write(*keyspace, key, value.as_ref(), *number);
        }
        Ok(())
    }

    fn reader(&self) -> Arc<dyn Reader> {
        match &self.opened {
            Some(opened) => Arc::new(FjallReader {
                snapshot: Arc::clone(&opened.snapshot),
                keyspaces: Arc::clone(&opened.engine.keyspaces),
                cache: Arc::clone(&opened.cache),
                batch: opened.batch,
            }),
            None => Arc::new(ReopeningReader),
        }
    }

    fn persist(&mut self) -> Result<(), StoreError> {
        let persisted = self.opened()?.engine.database.persist(PersistMode::SyncAll);
        persisted.map_err(|source| StoreError::Persist { source })
    }

    fn set_io_tracker(&mut self, tracker: &Arc<IoTracker>) {
        self.tracker = Arc::clone(tracker);
    }

    fn reopen(&mut self) -> Result<(), StoreError> {
        // Close first, because fjall's directory lock also excludes this process.
        self.opened = None;
        self.opened = Some(OpenDatabase::new(&self.directory)?);
        self.attach_monitor();
        let persisted = self.persist();
        if persisted.is_err() {
            self.opened = None;
        }
        persisted
    }

    fn space(&self) -> Option<FsSpace> {
        fs_space(&self.directory).ok()
    }

    fn disk_bytes(&self) -> Result<u64, StoreError> {
        let bytes = self.opened()?.engine.database.disk_space();
        bytes.map_err(|source| StoreError::Read { keyspace: "all", source })
    }

    fn manager(&self) -> Option<Arc<dyn StoreManager<Store = Self>>> {
        self.manager.clone()
    }

    fn retire(self) {
        if let Some(opened) = &self.opened {
            opened.engine.keyspaces.retire();
            // A slow reader would otherwise keep this cache in memory while the next store fills its own.
            opened.cache.close();
        }
    }
}

/// Snapshot of the database between two batches.
struct FjallReader {
    snapshot: BatchSnapshot,
    keyspaces: Arc<OpenKeyspaces>,
    cache: Arc<RowCache>,
    /// Number of the last batch in the snapshot.
    batch: u64,
}

impl Reader for FjallReader {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if let Some(cached) = self.get_cached(keyspace, key) {
            return Ok(cached);
        }
        let found = self.snapshot.load().get(self.keyspaces.get(keyspace), key);
        let row = found.map_err(StoreError::read(keyspace))?.map(Bytes::from_owner);
        if keyspace.options().cached {
            self.cache.on_read(keyspace, key, row.as_ref(), self.batch);
        }
        Ok(row)
    }

    fn get_cached(&self, keyspace: Keyspace, key: &[u8]) -> Option<Option<Bytes>> {
        if keyspace.options().cached {
            self.cache.get(keyspace, key, self.batch)
        } else {
            None
        }
    }

    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> Rows {
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }
        let rows = self.snapshot.load().range(self.keyspaces.get(keyspace), (range.start, range.end));
        // The iterator may outlive its reader, so it must keep the files alive itself.
        let open = Arc::clone(&self.keyspaces);
        let row = move |guard| {
            let _open = &open;
            row(keyspace, guard)
        };
        match direction {
            Direction::Ascending => Box::new(rows.map(row)),
            Direction::Descending => Box::new(rows.rev().map(row)),
        }
    }

    // While a snapshot is open, fjall keeps every later version of each tree, with its memtables. The tree's own iterator holds only the
    // version that it reads.
    fn scan(&self, keyspace: Keyspace) -> Rows {
        let snapshot = self.snapshot.load();
        let rows = self.keyspaces.get(keyspace).tree.iter(snapshot.seqno(), None);
        let open = Arc::clone(&self.keyspaces);
        Box::new(rows.map(move |guard| {
            let _open = &open;
            let (key, value) = guard.into_inner().map_err(|error| StoreError::read(keyspace)(error.into()))?;
            Ok((Bytes::from_owner(key), Bytes::from_owner(value)))
        }))
    }
}

fn row(keyspace: Keyspace, guard: fjall::Guard) -> Result<Row, StoreError> {
    let (key, value) = guard.into_inner().map_err(StoreError::read(keyspace))?;
    Ok((Bytes::from_owner(key), Bytes::from_owner(value)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::engine::WORKER_THREADS;

    /// A single worker can deadlock, so `taskset -c 0` or a pod with fewer than two CPUs must not reduce the number of workers.
    #[test]
    fn engine_has_several_workers_on_any_cpu_count() {
        let directory = tempfile::tempdir().unwrap();
        let worker_count = || {
            let tasks = std::fs::read_dir("/proc/self/task").unwrap();
            let names = tasks
                .flatten()
                .filter_map(|task| std::fs::read_to_string(task.path().join("comm")).ok());
            names.filter(|name| name.trim_end() == "fjall:worker").count()
        };
        // Engines of concurrent tests only add to the count.
        let store = FjallStore::open(directory.path()).unwrap();
        assert!(worker_count() >= WORKER_THREADS);
        drop(store);
    }

    #[test]
    fn scan_keeps_its_rows_but_not_later_writes() {
        const VALUE_BYTES: usize = 100_000;
        for keyspace in [Keyspace::Records, Keyspace::Values] {
            let directory = tempfile::tempdir().unwrap();
            let mut store = FjallStore::open(directory.path()).unwrap();
            let tree = store.tree(keyspace).unwrap().clone();
            let write = |store: &mut FjallStore, key: u8, byte: u8| {
                let (key, value) = (vec![key], Some(Bytes::from(vec![byte; VALUE_BYTES])));
                store.write(vec![RowWrite { keyspace, key, value }]).unwrap();
            };
            // One row is in a table, and one in the memtable.
            write(&mut store, 0, 0);
            tree.rotate_memtable_and_wait().unwrap();
            write(&mut store, 1, 0);
            let scan = store.reader().scan(keyspace);

            for round in 1..=20 {
                write(&mut store, round % 3, round);
                tree.rotate_memtable_and_wait().unwrap();
                tree.major_compact().unwrap();
            }
            let retained = tree.tree.version_memtable_size_sum() / VALUE_BYTES as u64;
            assert!(retained <= 4, "{retained} of 20 flushed memtables are in memory");
            let rows: Vec<_> = scan.map(Result::unwrap).collect();
            assert!(rows == [0, 1].map(|key| (Bytes::from(vec![key]), Bytes::from(vec![0; VALUE_BYTES]))));
        }
    }
}
