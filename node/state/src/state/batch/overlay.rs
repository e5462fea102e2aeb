//! The pending rows of a batch, layered over the store. Later entries read the writes of earlier ones through it.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use crate::storage::{Direction, KeyRange, Keyspace, PerKeyspace, Reader, Row, RowWrite, StoreError, merge_rows};

type PendingRows = BTreeMap<Vec<u8>, Option<Bytes>>;

/// Pending rows on top of a reader.
pub(crate) struct Overlay {
    base: Arc<dyn Reader>,
    changes: PerKeyspace<PendingRows>,
    /// The undo log since the first open savepoint, or `None` if there is no savepoint.
    undo: Option<Vec<UndoEntry>>,
}

/// A key and its previous pending state: none, a deletion or a value.
#[allow(clippy::option_option)]
struct UndoEntry {
    keyspace: Keyspace,
    key: Vec<u8>,
    old: Option<Option<Bytes>>,
}

impl Overlay {
    pub(crate) fn new(base: Arc<dyn Reader>) -> Self {
        Overlay {
            base,
            changes: PerKeyspace::new(|_| PendingRows::new()),
            undo: None,
        }
    }

    pub(crate) fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.changes.get(keyspace).get(key) {
            Some(pending) => Ok(pending.clone()),
            None => self.base.get(keyspace, key),
        }
    }

    pub(crate) fn put(&mut self, keyspace: Keyspace, key: Vec<u8>, value: Bytes) {
        self.change(keyspace, key, Some(value));
    }

    pub(crate) fn delete(&mut self, keyspace: Keyspace, key: Vec<u8>) {
        self.change(keyspace, key, None);
    }

    /// Puts a row, or deletes it if `value` is `None`.
    pub(crate) fn change(&mut self, keyspace: Keyspace, key: Vec<u8>, value: Option<Bytes>) {
        if self.undo.is_none() {
            self.changes.get_mut(keyspace).insert(key, value);
            return;
        }
        let old = self.changes.get_mut(keyspace).insert(key.clone(), value);
        self.undo.get_or_insert_default().push(UndoEntry { keyspace, key, old });
    }

    /// Enables the undo log and returns its current position.
    pub(crate) fn savepoint(&mut self) -> usize {
        self.undo.get_or_insert_default().len()
    }

    /// Undoes all changes after this position in the undo log.
    pub(crate) fn roll_back(&mut self, savepoint: usize) {
        while let Some(entry) = self.undo.as_mut().filter(|undo| undo.len() > savepoint).and_then(Vec::pop) {
            let UndoEntry { keyspace, key, old } = entry;
            match old {
                Some(old) => self.changes.get_mut(keyspace).insert(key, old),
                None => self.changes.get_mut(keyspace).remove(&key),
            };
        }
    }

    #[cfg(test)]
    pub(crate) fn undo_len(&self) -> usize {
        self.undo.as_ref().map_or(0, Vec::len)
    }

    /// Discards and disables the undo log.
    pub(crate) fn clear_undo(&mut self) {
        self.undo = None;
    }

    /// Iterates over a key range in ascending order.
    pub(crate) fn range(&self, keyspace: Keyspace, range: KeyRange) -> impl Iterator<Item = Result<Row, StoreError>> {
        let pending = if range.is_empty() {
            BTreeMap::range(self.changes.get(keyspace), ..=vec![])
        } else {
            self.changes.get(keyspace).range((range.start.clone(), range.end.clone()))
        };
        let pending = pending.map(|(key, value)| (Bytes::copy_from_slice(key), value.clone()));
        merge_rows(
            pending,
            self.base.range(keyspace, range, Direction::Ascending),
            Direction::Ascending,
        )
    }

    /// Returns the writes, sorted by keyspace and key.
    pub(crate) fn into_batch(self) -> Vec<RowWrite> {
        let mut writes = Vec::with_capacity(Keyspace::ALL.iter().map(|keyspace| self.changes.get(*keyspace).len()).sum());
        for (keyspace, changes) in self.changes {
            writes.extend(changes.into_iter().map(|(key, value)| RowWrite { keyspace, key, value }));
        }
        writes
    }
}
