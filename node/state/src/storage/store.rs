//! Traits that define the contract between the state machine and a storage engine, and a reader that reports to an `IoTracker`.

use std::{
    ops::Bound,
    sync::{Arc, mpsc},
};

use bytes::Bytes;

use super::{budget::FsSpace, commit_status::CommitStatus, error::StoreError, io_tracker::IoTracker, keyspace::Keyspace};

/// A key and its value.
pub type Row = (Bytes, Bytes);

/// Iterator over rows in ascending or descending key order.
pub type Rows = Box<dyn Iterator<Item = Result<Row, StoreError>> + Send>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    pub start: Bound<Vec<u8>>,
    pub end: Bound<Vec<u8>>,
}

impl KeyRange {
    pub const ALL: KeyRange = KeyRange {
        start: Bound::Unbounded,
        end: Bound::Unbounded,
    };

    /// Whether the range cannot contain any key. An engine may panic on such a range.
    pub fn is_empty(&self) -> bool {
        match (&self.start, &self.end) {
            (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
            (Bound::Included(start), Bound::Included(end)) => start > end,
            (Bound::Included(start) | Bound::Excluded(start), Bound::Excluded(end)) | (Bound::Excluded(start), Bound::Included(end)) => {
                start >= end
            }
        }
    }
}

/// Iteration order of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Smallest key first.
    Ascending,
    /// Largest key first.
    Descending,
}

/// A put or delete of one row in a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowWrite {
    pub keyspace: Keyspace,
    pub key: Vec<u8>,
    /// The new value, or `None` to delete the row.
    pub value: Option<Bytes>,
}

/// Whether lookups of records have lately waited for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Warmth {
    /// The store has no disk.
    InMemory,
    Warm,
    Cold,
}

/// A consistent snapshot of all keyspaces. Its methods block, so call them off the async threads.
pub trait Reader: Send + Sync + 'static {
    /// Reads one row.
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Reads one row from the cache, without blocking. Returns `None` on a cache miss.
    #[allow(clippy::option_option)] // Cache miss, absent row, or row.
    fn get_cached(&self, _keyspace: Keyspace, _key: &[u8]) -> Option<Option<Bytes>> {
        None
    }

    fn warmth(&self) -> Warmth {
        Warmth::InMemory
    }

    /// Whether [`Reader::prefetch`] would read. Does not block.
    fn needs_prefetch(&self, _key: &[u8]) -> bool {
        false
    }

    /// Caches a row of `records`, or its absence, for this reader and later ones.
    fn prefetch(&self, _key: &[u8]) {}

    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> Rows;

    /// Iterates over a whole keyspace in ascending order. Use it for a long scan, and drop the reader: a reader and its ranges keep all
    /// later writes in memory, and this iterator does not.
    fn scan(&self, keyspace: Keyspace) -> Rows {
        self.range(keyspace, KeyRange::ALL, Direction::Ascending)
    }
}

/// Reads only the row cache, so it never blocks.
pub struct CacheReader(pub Arc<dyn Reader>);

impl Reader for CacheReader {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.get_cached(keyspace, key).ok_or(StoreError::NotCached)
    }

    fn range(&self, _: Keyspace, _: KeyRange, _: Direction) -> Rows {
        Box::new(std::iter::once(Err(StoreError::NotCached)))
    }
}

/// Placeholder that fails every read while the store is being reopened.
pub struct ReopeningReader;

impl Reader for ReopeningReader {
    fn get(&self, _: Keyspace, _: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Err(StoreError::Reopening)
    }

    fn range(&self, _: Keyspace, _: KeyRange, _: Direction) -> Rows {
        Box::new(std::iter::once(Err(StoreError::Reopening)))
    }
}

/// The callbacks of [`Store::start_persist`]. They may run on another thread.
pub struct FlushRequest {
    /// Runs just before the rows are flushed. No further batch is committed in between.
    pub before_sync: Box<dyn FnOnce() + Send>,
    /// Runs once the rows are durable. It is dropped instead if the flush fails, or if the store is closed first.
    pub on_durable: Box<dyn FnOnce() + Send>,
}

/// Storage of one state machine. Owned by the apply thread; every method may block.
pub trait Store: Send + 'static {
    /// Waits until the store can take another batch. Call it before each [`Store::write`].
    ///
    /// # Errors
    /// Reports a failed commit or flush of earlier batches. The store keeps them in memory, and must be reopened.
    fn reserve(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Writes a batch atomically. New readers see it at once. It survives a process crash once it is committed (see [`CommitStatus`]), and
    /// a power loss after [`Store::persist`].
    fn write(&mut self, batch: Vec<RowWrite>);

    /// Like [`Store::write`]. The records and values for whose key `is_cold` holds will not be read soon, and should not be cached.
    fn write_with_hint(&mut self, batch: Vec<RowWrite>, _is_cold: &dyn Fn(&[u8]) -> bool) {
        self.write(batch);
    }

    /// Returns a snapshot of the current rows. Only the writing thread may call this, between batches.
    fn reader(&self) -> Arc<dyn Reader>;

    /// Waits until all batches are committed, or a commit has failed. [`Store::reserve`] reports the failure.
    fn commit(&mut self) {}

    /// Makes all earlier writes durable.
    ///
    /// # Errors
    /// After [`StoreError::Persist`], the state on disk is unknown: stop serving and recover.
    fn persist(&mut self) -> Result<(), StoreError>;

    /// Like [`Store::persist`], but may return before the flush has finished. [`Store::reserve`] reports a later failure.
    fn start_persist(&mut self, request: FlushRequest) -> Result<(), StoreError> {
        (request.before_sync)();
        self.persist().map(|()| (request.on_durable)())
    }

    /// Calls [`Store::start_persist`] and waits for the result.
    fn persist_after(&mut self, before_sync: Box<dyn FnOnce() + Send>) -> Result<(), StoreError> {
        let (done, durable) = mpsc::channel();
        // The receiver outlives the request.
        let on_durable = Box::new(move || done.send(()).unwrap_or_default());
        self.start_persist(FlushRequest { before_sync, on_durable })?;
        durable.recv().or_else(|_| self.reserve().and(Err(StoreError::Failed)))
    }

    /// Passes in the status to which a store with commit threads reports. All batches must be committed.
    fn set_commit_status(&mut self, _status: &Arc<CommitStatus>) {}

    /// Closes and reopens the files, which an engine may require after a full disk. Existing readers keep working, and hold the files until
    /// they are dropped. Uncommitted batches are written again, so the rows do not change.
    ///
    /// # Errors
    /// After an error, the store is unusable until a later reopen succeeds. The error is [`StoreError::is_locked`] while a reader holds the
    /// files, [`StoreError::is_full`] while the disk is full, and [`StoreError::Failed`] if the store cannot be reopened at all.
    fn reopen(&mut self) -> Result<(), StoreError> {
        Err(StoreError::Failed)
    }

    /// Measures the store's file system. Returns `None` if that fails, or if the store has no file system.
    fn space(&self) -> Option<FsSpace> {
        None
    }

    /// Size of the store on disk.
    fn disk_bytes(&self) -> Result<u64, StoreError>;

    /// Returns the manager that creates replacements for this store, or `None` if it cannot be replaced.
    fn manager(&self) -> Option<Arc<dyn StoreManager<Store = Self>>>
    where
        Self: Sized,
    {
        None
    }

    /// Marks the store as replaced, and commits no further batch. Its files are removed once the last reader is dropped.
    fn retire(self)
    where
        Self: Sized,
    {
    }
}

/// Creates and switches the generations of a store: the current one, and one that is being received. Every method blocks.
pub trait StoreManager: Send + Sync + 'static {
    type Store: Store;

    /// Starts a new, empty generation next to the current one.
    fn create_next(&self) -> Result<Box<dyn BulkLoader>, StoreError>;

    /// Opens a generation that [`BulkLoader::finish`] has completed.
    fn open(&self, generation: u64) -> Result<Self::Store, StoreError>;

    /// Atomically and durably makes `generation` the one that the next start opens.
    ///
    /// # Errors
    /// After [`StoreError::Io`], it is unknown which generation is current: stop and recover.
    fn make_current(&self, generation: u64) -> Result<(), StoreError>;

    /// Removes a generation that was never made current.
    fn discard(&self, generation: u64);
}

/// Loads rows into a new generation. Dropping it before `finish` removes the partial data.
pub trait BulkLoader: Send {
    /// Adds rows. Keyspaces must come in the order of [`Keyspace::ALL`], and rows in ascending key order. Blocks while earlier rows are
    /// being written.
    fn write(&mut self, keyspace: Keyspace, rows: Vec<Row>) -> Result<(), StoreError>;

    /// Makes all rows durable, and returns the generation to pass to [`StoreManager::open`]. Blocks.
    fn finish(self: Box<Self>) -> Result<u64, StoreError>;
}

/// Tracks every read that can block. Only the tracker's own thread may use it.
pub(crate) struct TrackedReader {
    pub(crate) reader: Arc<dyn Reader>,
    pub(crate) tracker: Arc<IoTracker>,
}

impl Reader for TrackedReader {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.tracker.track(|| self.reader.get(keyspace, key))
    }

    fn get_cached(&self, keyspace: Keyspace, key: &[u8]) -> Option<Option<Bytes>> {
        self.reader.get_cached(keyspace, key)
    }

    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> Rows {
        let tracker = Arc::clone(&self.tracker);
        let mut rows = tracker.track(|| self.reader.range(keyspace, range, direction));
        Box::new(std::iter::from_fn(move || tracker.track(|| rows.next())))
    }
}
