//! Reader adapter that reports each read to an `IoTracker`.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    error::StoreError,
    io_tracker::IoTracker,
    keyspace::Keyspace,
    store::{Direction, KeyRange, Reader, Rows},
};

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
