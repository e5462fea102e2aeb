//! Reads that are counted as calls into the store. In: a reader. Out: the same rows. Absent: what the count is for (`calls`).

use std::sync::Arc;

use bytes::Bytes;

use super::{
    error::StoreError,
    io_tracker::IoTracker,
    keyspace::Keyspace,
    store::{Direction, KeyRange, Reader, Rows},
};

/// A reader each of whose reads is a call. For the thread that makes the calls alone.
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
