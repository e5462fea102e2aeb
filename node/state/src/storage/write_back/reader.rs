//! Reads the rows as of one batch: from the row cache, then from at most two layers, then from a snapshot of the engine.

use std::{sync::Arc, time::Instant};

use bytes::Bytes;
use fjall::{AbstractTree as _, Readable as _, Snapshot};
use lsm_tree::Guard as _;

use super::layer::Layer;
use crate::{
    locked::Locked,
    storage::{
        engine::BatchSnapshot,
        error::StoreError,
        keyspace::Keyspace,
        merge::merge_rows,
        open_keyspaces::OpenKeyspaces,
        row_cache::RowCache,
        store::{Direction, KeyRange, Reader, Rows, Warmth},
    },
};

/// The sources of rows, newest first.
#[derive(Clone, Default)]
pub(super) struct LayerStack {
    /// Receives new batches.
    pub(super) open: Arc<Layer>,
    /// The layer whose commit is running or has failed.
    pub(super) sealed: Option<Arc<Layer>>,
    /// The engine before these layers. `None` while it is closed.
    pub(super) snapshot: Option<BatchSnapshot>,
}

impl LayerStack {
    fn oldest_first(&self) -> impl DoubleEndedIterator<Item = &Arc<Layer>> {
        self.sealed.iter().chain([&self.open])
    }
}

/// The rows after one batch.
#[derive(Default)]
pub(crate) struct BatchRows {
    pub(super) batch: u64,
    /// Replaced after each commit while this is the last batch. The view of an idle member would otherwise keep deleted rows on disk.
    pub(super) stack: Locked<Arc<LayerStack>>,
}

impl BatchRows {
    pub(super) fn stack(&self) -> Arc<LayerStack> {
        Arc::clone(&self.stack.lock())
    }
}

pub(crate) struct LayeredReader {
    pub(crate) rows: Arc<BatchRows>,
    pub(crate) keyspaces: Arc<OpenKeyspaces>,
    pub(crate) cache: Arc<RowCache>,
}

impl LayeredReader {
    /// Merges the layers into the rows that `stored` reads from the snapshot.
    fn merged(&self, keyspace: Keyspace, range: &KeyRange, direction: Direction, stored: impl FnOnce(&Snapshot) -> Rows) -> Rows {
        let stack = self.rows.stack();
        let Some(snapshot) = &stack.snapshot else {
            return Box::new(std::iter::once(Err(StoreError::Reopening)));
        };
        let mut rows = stored(&snapshot.load());
        for layer in stack.oldest_first().filter(|layer| layer.has_rows(keyspace)) {
            let pending = Arc::clone(layer).range(keyspace, range.clone(), direction, self.rows.batch);
            rows = Box::new(merge_rows(pending, rows, direction));
        }
        rows
    }

    fn get_uncached(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let stack = self.rows.stack();
        if let Some(row) = stack
            .oldest_first()
            .rev()
            .find_map(|layer| layer.get(keyspace, key, self.rows.batch))
        {
            return Ok(row);
        }
        let snapshot = stack.snapshot.as_ref().ok_or(StoreError::Reopening)?;
        let started = Instant::now();
        let found = snapshot.load().get(self.keyspaces.get(keyspace), key);
        if keyspace == Keyspace::Records {
            self.cache.misses.record(self.rows.batch, started.elapsed());
        }
        Ok(found.map_err(StoreError::read(keyspace))?.map(Bytes::from_owner))
    }
}

impl Reader for LayeredReader {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if let Some(cached) = self.get_cached(keyspace, key) {
            return Ok(cached);
        }
        let row = self.get_uncached(keyspace, key)?;
        if keyspace.options().cached && row.is_some() {
            self.cache.on_read(keyspace, key, row.as_ref(), self.rows.batch);
        }
        Ok(row)
    }

    fn get_cached(&self, keyspace: Keyspace, key: &[u8]) -> Option<Option<Bytes>> {
        if keyspace.options().cached {
            self.cache.get(keyspace, key, self.rows.batch)
        } else {
            None
        }
    }

    fn warmth(&self) -> Warmth {
        self.cache.misses.warmth(self.rows.batch)
    }

    fn needs_prefetch(&self, key: &[u8]) -> bool {
        !self.cache.contains(Keyspace::Records, key)
    }

    fn prefetch(&self, key: &[u8]) {
        // The read that needs the row reports an error.
        if self.needs_prefetch(key)
            && let Ok(row) = self.get_uncached(Keyspace::Records, key)
        {
            self.cache.on_read(Keyspace::Records, key, row.as_ref(), self.rows.batch);
        }
    }

    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> Rows {
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }
        self.merged(keyspace, &range, direction, |snapshot| {
            let rows = snapshot.range::<Vec<u8>, _>(self.keyspaces.get(keyspace), (range.start.as_ref(), range.end.as_ref()));
            // The iterator may outlive its reader, so it must keep the files alive itself.
            let open = Arc::clone(&self.keyspaces);
            let row = move |guard: fjall::Guard| {
                let _open = &open;
                let (key, value) = guard.into_inner().map_err(StoreError::read(keyspace))?;
                Ok((Bytes::from_owner(key), Bytes::from_owner(value)))
            };
            match direction {
                Direction::Ascending => Box::new(rows.map(row)),
                Direction::Descending => Box::new(rows.rev().map(row)),
            }
        })
    }

    // While a snapshot is open, fjall keeps every later version of each tree, with its memtables. The tree's own iterator holds only the
    // version that it reads.
    fn scan(&self, keyspace: Keyspace) -> Rows {
        self.merged(keyspace, &KeyRange::ALL, Direction::Ascending, |snapshot| {
            let rows = self.keyspaces.get(keyspace).tree.iter(snapshot.seqno(), None);
            let open = Arc::clone(&self.keyspaces);
            Box::new(rows.map(move |guard| {
                let _open = &open;
                let (key, value) = guard.into_inner().map_err(|error| StoreError::read(keyspace)(error.into()))?;
                Ok((Bytes::from_owner(key), Bytes::from_owner(value)))
            }))
        })
    }
}
