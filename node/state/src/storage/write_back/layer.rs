//! The rows of consecutive batches that are committed together. Each row has a version for every batch that wrote it, so a reader is
//! just a batch number, and a lookup is one search regardless of the number of batches.
//!
//! Keys and values are copied into the engine's buffer type. They keep no log entry in memory, and the commit does not copy them again.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::Bound,
    sync::Arc,
};

use bytes::Bytes;
use fjall::Slice;

use crate::{
    locked::RwLocked,
    storage::{
        keyspace::{Keyspace, PerKeyspace},
        store::{Direction, KeyRange, RowWrite},
    },
};

/// Memory per row beyond its data: a slot in a half-full tree node, and two allocation headers.
const ROW_OVERHEAD_BYTES: usize = 192;

pub(super) enum Version {
    Put(Slice),
    /// Holds the length of the deleted value, if it is known.
    Delete(Option<usize>),
}

impl Version {
    pub(super) fn value(&self) -> Option<Bytes> {
        match self {
            Version::Put(value) => Some(Bytes::from_owner(value.clone())),
            Version::Delete(_) => None,
        }
    }
}

/// The versions of one row, each with its batch.
struct Versions {
    newest: (u64, Version),
    /// Oldest first.
    older: Vec<(u64, Version)>,
}

impl Versions {
    fn as_of(&self, batch: u64) -> Option<&Version> {
        if self.newest.0 <= batch {
            return Some(&self.newest.1);
        }
        let visible = self.older.partition_point(|(written, _)| *written <= batch);
        self.older.get(visible.checked_sub(1)?).map(|(_, version)| version)
    }
}

#[derive(Default)]
pub(super) struct Layer(PerKeyspace<RwLocked<BTreeMap<Slice, Versions>>>);

impl Layer {
    /// Adds the rows of a batch, and returns their memory in bytes. `old_len` returns the length of a row that is deleted.
    pub(super) fn insert(&self, batch: u64, writes: &[RowWrite], old_len: impl Fn(&RowWrite) -> Option<usize>) -> usize {
        let mut bytes = 0;
        for write in writes {
            bytes += ROW_OVERHEAD_BYTES + write.key.len() + write.value.as_ref().map_or(0, Bytes::len);
            let newest = match &write.value {
                Some(value) => (batch, Version::Put(Slice::new(value))),
                None => (batch, Version::Delete(old_len(write))),
            };
            // Locked per row, so that a large batch does not delay readers.
            match self.0.get(write.keyspace).write().entry(Slice::new(&write.key)) {
                Entry::Vacant(entry) => {
                    entry.insert(Versions { newest, older: Vec::new() });
                }
                Entry::Occupied(entry) => {
                    let versions = entry.into_mut();
                    versions.older.push(std::mem::replace(&mut versions.newest, newest));
                }
            }
        }
        bytes
    }

    /// Returns the row as of `batch`, or `None` if the layer does not have it.
    #[allow(clippy::option_option)] // Unknown, deleted, or a row.
    pub(super) fn get(&self, keyspace: Keyspace, key: &[u8], batch: u64) -> Option<Option<Bytes>> {
        self.0.get(keyspace).read().get(key)?.as_of(batch).map(Version::value)
    }

    pub(super) fn has_rows(&self, keyspace: Keyspace) -> bool {
        !self.0.get(keyspace).read().is_empty()
    }

    /// Iterates over the rows and deletions as of `batch`. No lock is held between steps.
    pub(super) fn range(
        self: Arc<Self>,
        keyspace: Keyspace,
        mut range: KeyRange,
        direction: Direction,
        batch: u64,
    ) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        std::iter::from_fn(move || {
            if range.is_empty() {
                return None;
            }
            let rows = self.0.get(keyspace).read();
            let within = rows.range::<[u8], _>((range.start.as_ref().map(Vec::as_slice), range.end.as_ref().map(Vec::as_slice)));
            let mut visible = within.filter_map(|(key, versions)| Some((key, versions.as_of(batch)?)));
            let ((key, version), bound) = match direction {
                Direction::Ascending => (visible.next()?, &mut range.start),
                Direction::Descending => (visible.next_back()?, &mut range.end),
            };
            *bound = Bound::Excluded(key.to_vec());
            Some((Bytes::copy_from_slice(key), version.value()))
        })
    }

    /// Visits the newest version of each row. The layer must be sealed, or inserts would wait.
    pub(super) fn for_each(&self, keyspace: Keyspace, mut visit: impl FnMut(&Slice, &Version)) {
        for (key, versions) in self.0.get(keyspace).read().iter() {
            visit(key, &versions.newest.1);
        }
    }
}
