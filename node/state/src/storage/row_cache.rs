//! Cache of recently read or written rows, so that reading a hot record needs neither the engine nor another thread.
//!
//! Each cached row carries the batch from which it is valid, and readers of an older snapshot do not get it. A row that a reader has loaded
//! is cached only if its cache shard has had no newer write, so a slow reader never replaces a row with a stale one. Rows are copied,
//! because they are slices of an engine block or a batch buffer that would otherwise stay in memory. Large rows are not cached.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{
        MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use quick_cache::{Equivalent, Weighter, unsync::Cache};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::keyspace::Keyspace;
use crate::locked::Locked;

/// Larger rows are not cached: they would evict many small ones, and reading them costs more than the thread switch that a hit saves.
const MAX_ROW_BYTES: usize = 32 << 10;
/// Memory per row beyond its data: two allocations and a slot in the table.
const ROW_OVERHEAD_BYTES: u64 = 144;
/// Enough shards to make lock contention between readers rare.
const MIN_SHARDS: u64 = 16;
/// A shard is locked while its hash table grows, so a larger cache gets more shards instead of larger ones.
const MAX_SHARD_BYTES: u64 = 4 << 20;
/// Estimate that is used only for the initial allocation.
const TYPICAL_ROW_BYTES: u64 = 512;

#[derive(Clone)]
struct CachedRow {
    /// `None` means that the row does not exist.
    row: Option<Bytes>,
    /// First batch for which the row is valid.
    since: u64,
}

#[derive(PartialEq, Eq, Hash)]
struct CacheKey {
    keyspace: Keyspace,
    /// Shares one buffer with the row, which saves a read of a cold cache line per lookup.
    key: Bytes,
}

/// Borrowed form of [`CacheKey`]. Both must hash identically.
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
    /// The last batch that wrote a key of this shard.
    last_write: u64,
}

/// Row cache shared by all keyspaces that enable caching.
pub(crate) struct RowCache {
    shards: Vec<Locked<Shard>>,
    capacity_bytes: AtomicU64,
    /// Random, so that clients cannot predict the shard of a key.
    seed: u64,
}

impl RowCache {
    /// The capacity includes keys and per-row overhead. Memory is allocated as rows are added.
    pub(super) fn new(capacity_bytes: u64) -> Self {
        let shards = capacity_bytes.div_ceil(MAX_SHARD_BYTES).max(MIN_SHARDS);
        let share = capacity_bytes / shards;
        let shard = || Shard {
            rows: empty_rows(share),
            last_write: 0,
        };
        RowCache {
            shards: (0..shards).map(|_| Locked::new(shard())).collect(),
            capacity_bytes: AtomicU64::new(capacity_bytes),
            seed: RandomState::new().hash_one(0_u8),
        }
    }

    /// Changes the capacity, and evicts the rows above it. The number of shards stays.
    pub(super) fn resize(&self, capacity_bytes: u64) {
        if self.capacity_bytes.swap(capacity_bytes, Ordering::Relaxed) == capacity_bytes {
            return;
        }
        let share = capacity_bytes / self.shards.len() as u64;
        for shard in &self.shards {
            let rows = &mut shard.lock().rows;
            // Eviction does not shrink the table, which is most of the memory if the rows are small.
            if share < rows.capacity() && rows.memory_used().total() as u64 > share / 2 {
                *rows = empty_rows(share);
            } else {
                rows.set_capacity(share);
            }
        }
    }

    /// Returns the row as of `batch`, or `None` on a cache miss.
    #[allow(clippy::option_option)] // Cache miss, absent row, or row.
    pub(super) fn get(&self, keyspace: Keyspace, key: &[u8], batch: u64) -> Option<Option<Bytes>> {
        let lookup = KeyRef { keyspace, key };
        let shard = self.shard(lookup);
        shard
            .rows
            .get(&lookup)
            .filter(|cached| cached.since <= batch)
            .map(|cached| cached.row.clone())
    }

    /// Caches a row that was read from the snapshot after `batch`.
    pub(super) fn on_read(&self, keyspace: Keyspace, key: &[u8], row: Option<&Bytes>, batch: u64) {
        let lookup = KeyRef { keyspace, key };
        let mut shard = self.shard(lookup);
        if batch >= shard.last_write {
            update(&mut shard, lookup, row, batch);
        }
    }

    /// Caches a row that `batch` wrote. Must be called before any reader sees the batch.
    pub(super) fn on_write(&self, keyspace: Keyspace, key: &[u8], row: Option<&Bytes>, batch: u64) {
        let lookup = KeyRef { keyspace, key };
        let mut shard = self.shard(lookup);
        shard.last_write = batch;
        update(&mut shard, lookup, row, batch);
    }

    /// Frees all rows, and stops caching the rows that readers load.
    pub(super) fn close(&self) {
        for shard in &self.shards {
            *shard.lock() = Shard {
                rows: Cache::with_weighter(1, 0, RowWeighter),
                last_write: u64::MAX,
            };
        }
    }

    fn shard(&self, lookup: KeyRef<'_>) -> MutexGuard<'_, Shard> {
        let index = xxh3_64_with_seed(lookup.key, self.seed) as usize % self.shards.len();
        let shard = self.shards.get(index).expect("the remainder is below the number of shards");
        shard.lock()
    }
}

fn empty_rows(bytes: u64) -> Cache<CacheKey, CachedRow, RowWeighter> {
    Cache::with_weighter(usize::try_from(bytes / TYPICAL_ROW_BYTES).unwrap_or(1), bytes, RowWeighter)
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
        // The row is absent or too large, so any cached copy is stale. Absent keys are not worth caching.
        _ => {
            shard.rows.remove(&lookup);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPACITY_BYTES: u64 = 8 << 20;
    const KEY: &[u8] = b"key";
    const ROWS: Keyspace = Keyspace::Records;

    fn row(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    #[test]
    fn reader_never_gets_a_row_of_a_later_batch() {
        let cache = RowCache::new(CAPACITY_BYTES);
        assert_eq!(cache.get(ROWS, KEY, 1), None);
        cache.on_write(ROWS, KEY, Some(&row("new")), 5);
        assert_eq!(cache.get(ROWS, KEY, 4), None, "written later");
        assert_eq!(cache.get(ROWS, KEY, 5), Some(Some(row("new"))));
        assert_eq!(cache.get(ROWS, KEY, 9), Some(Some(row("new"))));
        cache.on_write(ROWS, KEY, None, 6);
        assert_eq!(cache.get(ROWS, KEY, 6), None, "a deleted row is a cache miss");
        cache.on_write(Keyspace::Values, KEY, Some(&row("value")), 7);
        assert_eq!(cache.get(ROWS, KEY, 7), None, "a row of another keyspace with the same key");
        assert_eq!(cache.get(Keyspace::Values, KEY, 7), Some(Some(row("value"))));
    }

    #[test]
    fn slow_reader_does_not_cache_a_stale_row() {
        let cache = RowCache::new(CAPACITY_BYTES);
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
            "a read as of the last write is cached"
        );
    }

    #[test]
    fn resized_cache_evicts_or_holds_more() {
        let cache = RowCache::new(CAPACITY_BYTES / 8);
        let used = || cache.shards.iter().map(|shard| shard.lock().rows.weight()).sum::<u64>();
        let value = Bytes::from(vec![0; 1 << 10]);
        for capacity in [CAPACITY_BYTES, CAPACITY_BYTES / 2, CAPACITY_BYTES / 64] {
            cache.resize(capacity);
            assert!(used() <= capacity, "{} of {capacity}", used());
            (0..capacity / 512).for_each(|number| cache.on_write(ROWS, &number.to_be_bytes(), Some(&value), 1));
            assert!((capacity / 2..=capacity).contains(&used()), "{} of {capacity}", used());
        }
        cache.on_write(ROWS, KEY, Some(&row("small")), 2);
        cache.on_write(ROWS, KEY, Some(&Bytes::from(vec![0; MAX_ROW_BYTES / 2])), 3);
        assert_eq!(
            cache.get(ROWS, KEY, 3),
            None,
            "a row that exceeds its shard invalidates the earlier one"
        );
    }

    #[test]
    fn closed_cache_stays_empty() {
        let cache = RowCache::new(CAPACITY_BYTES);
        cache.on_write(ROWS, KEY, Some(&row("new")), 5);
        cache.close();
        assert_eq!(cache.get(ROWS, KEY, 5), None);
        cache.on_read(ROWS, KEY, Some(&row("new")), 5);
        assert_eq!(cache.get(ROWS, KEY, 5), None);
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
        let cache = RowCache::new(CAPACITY_BYTES);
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
            assert_eq!(std::sync::Arc::strong_count(&alive), 1, "the block is freed");
            assert_eq!(cache.get(ROWS, &key, 1), Some(Some(Bytes::from(vec![7; 100]))));
        }
    }

    #[test]
    fn memory_is_bounded_and_large_rows_are_not_cached() {
        let cache = RowCache::new(CAPACITY_BYTES);
        cache.on_write(ROWS, KEY, Some(&row("small")), 1);
        cache.on_write(ROWS, KEY, Some(&Bytes::from(vec![0; MAX_ROW_BYTES])), 2);
        assert_eq!(cache.get(ROWS, KEY, 2), None, "the earlier small row is invalidated");
        let value = Bytes::from(vec![0; 1 << 10]);
        for number in 0..(2 * CAPACITY_BYTES / 1024) {
            cache.on_write(ROWS, &number.to_be_bytes(), Some(&value), 3);
        }
        let used: u64 = cache.shards.iter().map(|shard| shard.lock().rows.weight()).sum();
        assert!(used <= CAPACITY_BYTES, "{used}");
        assert!(used > CAPACITY_BYTES / 2, "{used}");
    }
}
