//! Rows that were read or written lately, in memory, so that reading a hot record touches neither the engine nor another thread.
//!
//! In: every batch that the store writes, and what readers found. Out: rows as of a reader's own moment. A cached row says from which batch
//! on it is right; a reader of an older moment does not get it. What a reader found is taken only while nothing newer was written near
//! it, so a slow reader never puts an old row over a newer one. A row is copied into memory of its own: what a reader found is a view of
//! the engine's block, and what was written one of its batch's buffer, and keeping the view would keep all of that. Absent: rows of large
//! values, and any row whose truth is not certain.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use quick_cache::{Equivalent, Weighter, unsync::Cache};

use super::keyspace::Keyspace;

/// All rows together, their keys and what it costs to hold them included.
const CAPACITY_BYTES: u64 = 48 << 20;
/// A larger row is not kept: it would push out many small ones, and reading it costs more than the way to it.
const MAX_ROW_BYTES: usize = 32 << 10;
/// What a row costs beside its bytes: two allocations, and its place in the table.
const ROW_OVERHEAD_BYTES: u64 = 144;
/// Readers on as many threads rarely meet.
const SHARDS: usize = 16;
/// A guess, for the first allocation only.
const TYPICAL_ROW_BYTES: u64 = 512;

/// What is known of one row.
#[derive(Clone)]
struct CachedRow {
    /// None: there is no such row.
    row: Option<Bytes>,
    /// From which batch on.
    since: u64,
}

/// Which row.
#[derive(PartialEq, Eq, Hash)]
struct CacheKey {
    keyspace: Keyspace,
    /// Shares one buffer with the row, which saves a read of a cold cache line per lookup.
    key: Bytes,
}

/// The same, not yet owned. Its fields are hashed as those of [`CacheKey`] are.
#[derive(Clone, Copy, Hash)]
struct KeyRef<'a> {
    keyspace: Keyspace,
    key: &'a [u8],
}

impl Equivalent<CacheKey> for KeyRef<'_> {
    fn equivalent(&self, cache_key: &CacheKey) -> bool {
        self.keyspace == cache_key.keyspace && self.key == cache_key.key.as_ref()
    }
}

#[derive(Clone)]
struct RowWeighter;

impl Weighter<CacheKey, CachedRow> for RowWeighter {
    fn weight(&self, cache_key: &CacheKey, cached: &CachedRow) -> u64 {
        (cache_key.key.len() + cached.row.as_ref().map_or(0, Bytes::len)) as u64 + ROW_OVERHEAD_BYTES
    }
}

struct Shard {
    rows: Cache<CacheKey, CachedRow, RowWeighter>,
    /// The last batch that changed anything here.
    last_write: u64,
}

/// The cache of the keyspaces that have one.
pub(super) struct RowCache {
    shards: Vec<Mutex<Shard>>,
    hasher: RandomState,
}

impl RowCache {
    pub(super) fn new() -> Self {
        let share = CAPACITY_BYTES / SHARDS as u64;
        let shard = || Shard {
            rows: Cache::with_weighter(usize::try_from(share / TYPICAL_ROW_BYTES).unwrap_or(1), share, RowWeighter),
            last_write: 0,
        };
        RowCache {
            shards: std::iter::repeat_with(|| Mutex::new(shard())).take(SHARDS).collect(),
            hasher: RandomState::new(),
        }
    }

    /// The row as of batch `at`; none when the cache does not know.
    #[allow(clippy::option_option)] // Not known, known to be absent, known.
    pub(super) fn get(&self, keyspace: Keyspace, key: &[u8], batch: u64) -> Option<Option<Bytes>> {
        let lookup = KeyRef { keyspace, key };
        let shard = self.shard(lookup);
        shard
            .rows
            .get(&lookup)
            .filter(|cached| cached.since <= batch)
            .map(|cached| cached.row.clone())
    }

    /// Takes what a reader of batch `at` found.
    pub(super) fn on_read(&self, keyspace: Keyspace, key: &[u8], row: Option<&Bytes>, batch: u64) {
        let lookup = KeyRef { keyspace, key };
        let mut shard = self.shard(lookup);
        if batch >= shard.last_write {
            update(&mut shard, lookup, row, batch);
        }
    }

    /// Takes a row that batch `batch` wrote. Called when the batch is in the store, and before any reader reads as of it.
    pub(super) fn on_write(&self, keyspace: Keyspace, key: &[u8], row: Option<&Bytes>, batch: u64) {
        let lookup = KeyRef { keyspace, key };
        let mut shard = self.shard(lookup);
        shard.last_write = batch;
        update(&mut shard, lookup, row, batch);
    }

    fn shard(&self, lookup: KeyRef<'_>) -> MutexGuard<'_, Shard> {
        let index = self.hasher.hash_one(lookup) as usize % SHARDS;
        let shard = self.shards.get(index).expect("the remainder is below the number of shards");
        shard.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn update(shard: &mut Shard, lookup: KeyRef<'_>, row: Option<&Bytes>, since: u64) {
    match row {
        Some(row) if lookup.key.len() + row.len() <= MAX_ROW_BYTES => {
            let mut key = Bytes::from([lookup.key, row].concat());
            let cached = CachedRow {
                row: Some(key.split_off(lookup.key.len())),
                since,
            };
            let cache_key = CacheKey {
                keyspace: lookup.keyspace,
                key,
            };
            shard.rows.insert(cache_key, cached);
        }
        // A row that is gone, or too large: what was known of it is no longer true. That many keys are absent is not worth the memory.
        _ => {
            shard.rows.remove(&lookup);
        }
    }
}

#[allow(clippy::unwrap_used)]
#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &[u8] = b"key";
    const ROWS: Keyspace = Keyspace::Records;

    fn row(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    #[test]
    fn reader_never_gets_a_row_of_a_later_batch() {
        let cache = RowCache::new();
        assert_eq!(cache.get(ROWS, KEY, 1), None);
        cache.on_write(ROWS, KEY, Some(&row("new")), 5);
        assert_eq!(cache.get(ROWS, KEY, 4), None, "written later");
        assert_eq!(cache.get(ROWS, KEY, 5), Some(Some(row("new"))));
        assert_eq!(cache.get(ROWS, KEY, 9), Some(Some(row("new"))));
        cache.on_write(ROWS, KEY, None, 6);
        assert_eq!(cache.get(ROWS, KEY, 6), None, "deleted: the store is asked");
        cache.on_write(Keyspace::Values, KEY, Some(&row("value")), 7);
        assert_eq!(cache.get(ROWS, KEY, 7), None, "a row of another keyspace with the same key");
        assert_eq!(cache.get(Keyspace::Values, KEY, 7), Some(Some(row("value"))));
    }

    #[test]
    fn slow_reader_does_not_cache_a_stale_row() {
        let cache = RowCache::new();
        cache.on_write(ROWS, KEY, Some(&row("new")), 5);
        cache.on_read(ROWS, KEY, Some(&row("old")), 4);
        assert_eq!(cache.get(ROWS, KEY, 5), Some(Some(row("new"))));
        cache.on_write(ROWS, KEY, None, 6);
        cache.on_read(ROWS, KEY, Some(&row("new")), 5);
        assert_eq!(cache.get(ROWS, KEY, 6), None);
        cache.on_read(ROWS, KEY, Some(&row("other")), 6);
        assert_eq!(
            cache.get(ROWS, KEY, 6),
            Some(Some(row("other"))),
            "as of the last change it is the truth"
        );
    }

    /// A block of the engine, with many rows in it.
    struct Block {
        bytes: Vec<u8>,
        _alive: std::sync::Arc<()>,
    }

    impl AsRef<[u8]> for Block {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }

    #[test]
    fn cached_row_does_not_retain_its_source_buffer() {
        let cache = RowCache::new();
        let alive = std::sync::Arc::new(());
        for read in [true, false] {
            let key = [u8::from(read)];
            let block = Bytes::from_owner(Block {
                bytes: vec![7; 4 << 10],
                _alive: std::sync::Arc::clone(&alive),
            });
            let row = block.slice(100..200);
            if read {
                cache.on_read(ROWS, &key, Some(&row), 1);
            } else {
                cache.on_write(ROWS, &key, Some(&row), 1);
            }
            drop(row);
            drop(block);
            assert_eq!(std::sync::Arc::strong_count(&alive), 1, "the block is gone");
            assert_eq!(cache.get(ROWS, &key, 1), Some(Some(Bytes::from(vec![7; 100]))));
        }
    }

    #[test]
    fn memory_is_bounded_and_large_rows_are_not_cached() {
        let cache = RowCache::new();
        cache.on_write(ROWS, KEY, Some(&row("small")), 1);
        cache.on_write(ROWS, KEY, Some(&Bytes::from(vec![0; MAX_ROW_BYTES])), 2);
        assert_eq!(cache.get(ROWS, KEY, 2), None, "and the small one is not true any more");
        let value = Bytes::from(vec![0; 1 << 10]);
        for number in 0..(2 * CAPACITY_BYTES / 1024) {
            cache.on_write(ROWS, &number.to_be_bytes(), Some(&value), 3);
        }
        let used: u64 = cache.shards.iter().map(|shard| shard.lock().unwrap().rows.weight()).sum();
        assert!(used <= CAPACITY_BYTES, "{used}");
        assert!(used > CAPACITY_BYTES / 2, "{used}");
    }
}
