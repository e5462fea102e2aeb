//! Store implementation on a fjall database: one directory, one journal, and one LSM tree per keyspace.
//!
//! The Raft log and the vote are not stored here, because fjall drops acknowledged records after some kinds of journal damage. Readers
//! always use a snapshot (see [`super`]).

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use fjall::PersistMode;

use super::{
    budget::{FsSpace, fs_space},
    commit_status::CommitStatus,
    engine::Engine,
    error::StoreError,
    flush_monitor::FlushMonitor,
    keyspace::Keyspace,
    recovery::{OnInconsistency, SalvageCopy},
    store::{FlushRequest, Reader, ReopeningReader, RowWrite, Store, StoreManager},
    write_back::{CommitQueue, CommitThreads, LayeredReader},
};

/// A fjall database with the state machine's keyspaces.
pub struct FjallStore {
    /// `None` during a reopen, and after a failed one.
    opened: Option<OpenDatabase>,
    directory: PathBuf,
    on_inconsistency: OnInconsistency,
    manager: Option<Arc<dyn StoreManager<Store = FjallStore>>>,
    queue: Arc<CommitQueue>,
    monitor: FlushMonitor,
}

struct OpenDatabase {
    threads: CommitThreads,
    engine: Arc<Engine>,
}

impl FjallStore {
    /// Opens or creates the database in `directory`, and flushes the recovered data, so that a power loss cannot undo anything that is read
    /// from it.
    ///
    /// # Errors
    /// [`StoreError::Inconsistent`] if the files do not hold the rows after one batch, [`StoreError::Open`] if another process holds the
    /// directory or a file is unreadable, [`StoreError::Persist`] if the fsync fails.
    pub fn open(directory: &Path) -> Result<Self, StoreError> {
        Self::open_with(directory, OnInconsistency::Refuse)
    }

    /// Opens a copy even if its keyspaces are at different batches. No entry may be applied to such a store.
    pub fn open_salvage_copy(copy: &SalvageCopy) -> Result<Self, StoreError> {
        Self::open_with(copy.directory(), OnInconsistency::Open)
    }

    fn open_with(directory: &Path, on_inconsistency: OnInconsistency) -> Result<Self, StoreError> {
        let mut store = FjallStore {
            opened: None,
            directory: directory.to_owned(),
            on_inconsistency,
            manager: None,
            queue: Arc::default(),
            monitor: FlushMonitor::default(),
        };
        store.reopen()?;
        Ok(store)
    }

    /// Makes the store one of `manager`'s generations, which share `monitor`.
    pub(super) fn with_manager(mut self, manager: Arc<dyn StoreManager<Store = FjallStore>>, monitor: FlushMonitor) -> Self {
        self.monitor = monitor;
        self.manager = Some(manager);
        self.attach_monitor();
        self
    }

    /// Stops the periodic commits.
    #[cfg(any(test, feature = "testing"))]
    pub fn control(&self) -> super::write_back::CommitControl {
        super::write_back::CommitControl::hold(&self.queue)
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

impl Drop for FjallStore {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.opened.take().map(|opened| opened.threads.close()) {
            tracing::warn!(%error, "the last batches were not committed; the log replays them at the next start");
        }
    }
}

impl Store for FjallStore {
    fn reserve(&mut self) -> Result<(), StoreError> {
        self.opened()?;
        self.queue.reserve()
    }

    fn write(&mut self, batch: Vec<RowWrite>) {
        self.write_with_hint(batch, &|_| false);
    }

    fn write_with_hint(&mut self, batch: Vec<RowWrite>, is_cold: &dyn Fn(&[u8]) -> bool) {
        let cache = self.opened.as_ref().map(|opened| &*opened.engine.row_cache);
        let number = self.queue.push(&batch, cache);
        let Some(cache) = cache else { return };
        for RowWrite { keyspace, key, value } in batch.iter().filter(|write| write.keyspace.options().cached) {
            cache.on_write(*keyspace, key, value.as_ref().filter(|_| !is_cold(key)), number);
        }
    }

    fn reader(&self) -> Arc<dyn Reader> {
        match &self.opened {
            Some(opened) => Arc::new(LayeredReader {
                rows: self.queue.latest(),
                keyspaces: Arc::clone(&opened.engine.keyspaces),
                cache: Arc::clone(&opened.engine.row_cache),
            }),
            None => Arc::new(ReopeningReader),
        }
    }

    fn commit(&mut self) {
        if self.opened.is_some() {
            self.queue.commit();
        }
    }

    fn persist(&mut self) -> Result<(), StoreError> {
        self.persist_after(Box::new(|| ()))
    }

    fn start_persist(&mut self, request: FlushRequest) -> Result<(), StoreError> {
        self.opened()?;
        self.queue.request_flush(request)
    }

    fn set_commit_status(&mut self, status: &Arc<CommitStatus>) {
        self.queue.set_status(status);
    }

    fn reopen(&mut self) -> Result<(), StoreError> {
        // Close first, because fjall's directory lock also excludes this process.
        self.opened = None;
        let engine = Arc::new(Engine::open(&self.directory, self.on_inconsistency)?);
        let threads = CommitThreads::start(&self.queue, &engine)?;
        let persisted = engine.database.persist(PersistMode::SyncAll);
        persisted.map_err(|source| StoreError::Persist { source })?;
        // The workers could inherit the priority, but recovery would then run at it too.
        crate::resources::lower_priority_of("fjall:worker");
        self.opened = Some(OpenDatabase { threads, engine });
        self.attach_monitor();
        Ok(())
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

    fn retire(mut self) {
        if let Some(opened) = self.opened.take() {
            opened.engine.keyspaces.retire();
            // A slow reader would otherwise keep this cache in memory while the next store fills its own.
            opened.engine.row_cache.close();
        }
        self.queue.abandon();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use fjall::AbstractTree as _;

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
                let key = vec![key];
                let value = Some(Bytes::from(vec![byte; VALUE_BYTES]));
                store.write(vec![RowWrite { keyspace, key, value }]);
                store.commit();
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
