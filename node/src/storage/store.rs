//! What a store of rows can do: the contract between the state machine and the engine.
//!
//! In: batches. Out: rows as of a moment between two batches. Absent: how it is done (`fjall_store`), and which calls are under way
//! (`calls`).

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;

use super::{error::StoreError, free_space::FsSpace, io_tracker::IoTracker, keyspace::Keyspace};

/// A row as it is read.
pub type Row = (Bytes, Bytes);

/// Rows in key order, ascending or descending as asked.
pub type Rows = Box<dyn Iterator<Item = Result<Row, StoreError>> + Send>;

/// An interval of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// Where it starts.
    pub start: Bound<Vec<u8>>,
    /// Where it ends.
    pub end: Bound<Vec<u8>>,
}

impl KeyRange {
    /// Everything.
    pub const ALL: KeyRange = KeyRange {
        start: Bound::Unbounded,
        end: Bound::Unbounded,
    };

    /// Whether no key can lie in it (an engine may panic on such an interval).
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

/// Which end of a range comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Smallest key first.
    Ascending,
    /// Largest key first.
    Descending,
}

/// One row of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowWrite {
    /// Where.
    pub keyspace: Keyspace,
    /// Which row.
    pub key: Vec<u8>,
    /// Its new value; none deletes it.
    pub value: Option<Bytes>,
}

/// A consistent picture of all keyspaces, as of the moment it was opened. Its calls block: keep them off the async threads.
pub trait Reader: Send + Sync + 'static {
    /// One row.
    ///
    /// # Errors
    /// [`StoreError::Read`] when the engine cannot read.
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// One row, if it is in memory: never blocks. None when it is not known without asking the engine.
    #[allow(clippy::option_option)] // Not known, known to be absent, known.
    fn get_cached(&self, _keyspace: Keyspace, _key: &[u8]) -> Option<Option<Bytes>> {
        None
    }

    /// The rows of an interval.
    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> Rows;
}

/// Stands for the rows while their store is opened again.
pub struct ReopeningReader;

impl Reader for ReopeningReader {
    fn get(&self, _: Keyspace, _: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Err(StoreError::Reopening)
    }

    fn range(&self, _: Keyspace, _: KeyRange, _: Direction) -> Rows {
        Box::new(std::iter::once(Err(StoreError::Reopening)))
    }
}

/// The rows of one state machine. Owned by the apply thread; every call blocks.
pub trait Store: Send + 'static {
    /// Writes all rows or none; survives the death of the process, not a power cut (see [`Store::persist`]).
    ///
    /// # Errors
    /// [`StoreError::RowWrite`]; the store takes no more batches after it and must be opened again.
    fn write(&mut self, batch: Vec<RowWrite>) -> Result<(), StoreError>;

    /// The rows as they are now. Called between batches by the thread that writes them, and only there.
    fn reader(&self) -> Arc<dyn Reader>;

    /// Makes everything written so far survive a power cut.
    ///
    /// # Errors
    /// [`StoreError::Persist`]: what is on disk is unknown; stop serving and recover.
    fn persist(&mut self) -> Result<(), StoreError>;

    /// Its owner counts its calls here. A store whose writes may wait for its own threads, with their rows on disk, says so with
    /// `IoTracker::until`.
    fn set_io_tracker(&mut self, _tracker: &Arc<IoTracker>) {}

    /// Lets go of the files and opens them again: after a full disk an engine may take nothing more until then. Readers that were handed
    /// out go on working, and hold the files until they are dropped.
    ///
    /// # Errors
    /// As for opening; the store takes nothing until another call succeeds. [`StoreError::is_locked`] while a reader still holds the
    /// files, [`StoreError::is_full`] while there is no space. A store that cannot do it answers [`StoreError::Failed`].
    fn reopen(&mut self) -> Result<(), StoreError> {
        Err(StoreError::Failed)
    }

    /// The file system that the rows are on; none when it does not answer, or there is none.
    fn space(&self) -> Option<FsSpace> {
        None
    }

    /// Bytes on disk.
    ///
    /// # Errors
    /// [`StoreError::Read`] when the engine cannot tell.
    fn disk_bytes(&self) -> Result<u64, StoreError>;

    /// Where a whole other set of rows is made that takes the place of this one; none when this store stands alone.
    fn manager(&self) -> Option<Arc<dyn StoreManager<Store = Self>>>
    where
        Self: Sized,
    {
        None
    }

    /// Another store has taken its place: its files go when the last reader does.
    fn retire(self)
    where
        Self: Sized,
    {
    }
}

/// The sets of rows that a member has: the one in use, and one that is being received. Every call blocks.
pub trait StoreManager: Send + Sync + 'static {
    /// One set.
    type Store: Store;

    /// Begins an empty set beside the one in use.
    ///
    /// # Errors
    /// [`StoreError::Files`].
    fn create_next(&self) -> Result<Box<dyn BulkLoader>, StoreError>;

    /// Opens a set that [`BulkLoader::finish`] has made.
    ///
    /// # Errors
    /// Those of opening a store.
    fn open(&self, generation: u64) -> Result<Self::Store, StoreError>;

    /// From now on, also after a power cut, a start finds this set. Before it returns a start finds the old one or this one, whole.
    ///
    /// # Errors
    /// [`StoreError::Files`]: which of the two a start would find is unknown; stop and recover.
    fn make_current(&self, generation: u64) -> Result<(), StoreError>;

    /// Removes a set that was never made current.
    fn discard(&self, generation: u64);
}

/// A set of rows that is being made. Dropped before it is finished, it leaves nothing behind.
pub trait BulkLoader: Send {
    /// Adds rows. Keyspaces come in the order of [`Keyspace::ALL`], rows in ascending order of their keys. Blocks while earlier rows are
    /// being written.
    ///
    /// # Errors
    /// Why the set cannot be made.
    fn write(&mut self, keyspace: Keyspace, rows: Vec<Row>) -> Result<(), StoreError>;

    /// Makes all of it durable, and answers the name that [`StoreManager::open`] takes. Blocks.
    ///
    /// # Errors
    /// Why the set cannot be made.
    fn finish(self: Box<Self>) -> Result<u64, StoreError>;
}
