//! Cache of recently read or written rows, so that reading a hot record needs neither the engine nor another thread.
//!
//! Each cached row carries the batch from which it is valid, and readers of an older snapshot do not get it. A row that a reader has loaded
//! is cached only if no key of its slot has had a newer write, so a slow reader never replaces a row with a stale one. Rows are copied,
//! because they are slices of an engine block or a batch buffer that would otherwise stay in memory. Large rows are not cached.

use std::{
    hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState},
    sync::{
        MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use quick_cache::{
    OptionsBuilder, Weighter,
    unsync::{Cache, DefaultLifecycle},
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{disk_reads::DiskReads, keyspace::Keyspace};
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
/// Keys are hashed to this many slots per shard. With few, a busy writer would keep all readers from caching their rows.
const SLOTS: usize = 2_048;
/// The part of the cache for rows that were used again. The rest keeps a prefetched row until its command is applied.
const HOT_SHARE: f64 = 0.8;

struct CachedRow {
    /// The key, followed by the row.
    bytes: Bytes,
    key_len: u32,
    keyspace: Keyspace,
    exists: bool,
    /// First batch for which the row is valid.
    since: u64,
}

/// A key with its hash, by which the cache finds the row. Keys with the same hash replace each other.
#[derive(Clone, Copy)]
struct Lookup<'a> {
    keyspace: Keyspace,
    key: &'a [u8],
    hash: u64,
}

impl Lookup<'_> {
    fn matches(self, cached: &CachedRow) -> bool {
        cached.keyspace == self.keyspace && cached.bytes.get(..cached.key_len as usize) == Some(self.key)
    }

    fn slot(self) -> usize {
        self.hash as usize % SLOTS
    }
}

/// Passes a hash through.
#[derive(Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.try_into().map_or(0, u64::from_ne_bytes);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

struct RowWeighter;

impl Weighter<u64, CachedRow> for RowWeighter {
    fn weight(&self, _: &u64, cached: &CachedRow) -> u64 {
        cached.bytes.len() as u64 + ROW_OVERHEAD_BYTES
    }
}

type ShardRows = Cache<u64, CachedRow, RowWeighter, BuildHasherDefault<IdentityHasher>>;

struct Shard {
    rows: ShardRows,
    /// The last batch that wrote a key of each slot. Empty once the cache is closed.
    last_writes: Vec<u64>,
}

/// Row cache shared by all keyspaces that enable caching.
pub(crate) struct RowCache {
    shards: Vec<Locked<Shard>>,
    capacity_bytes: AtomicU64,
    /// Random, so that clients cannot predict the shard of a key.
    seed: u64,
    pub(super) misses: DiskReads,
}

impl RowCache {
    /// The capacity includes keys and per-row overhead. Memory is allocated as rows are added.
    pub(super) fn new(capacity_bytes: u64) -> Self {
        let shards = capacity_bytes.div_ceil(MAX_SHARD_BYTES).max(MIN_SHARDS);
        let share = capacity_bytes / shards;
        let shard = || Shard {
            rows: empty_rows(share),
            last_writes: vec![0; SLOTS],
        };
        RowCache {
            shards: (0..shards).map(|_| Locked::new(shard())).collect(),
            capacity_bytes: AtomicU64::new(capacity_bytes),
            seed: RandomState::new().hash_one(0_u8),
            misses: DiskReads::default(),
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
        let (shard, lookup) = self.shard(keyspace, key);
        let cached = shard
            .rows
            .get(&lookup.hash)
            .filter(|cached| lookup.matches(cached) && cached.since <= batch)?;
        Some(cached.exists.then(|| cached.bytes.slice(key.len()..)))
    }

    /// Whether the latest row is cached. This does not count as a use.
    pub(super) fn contains(&self, keyspace: Keyspace, key: &[u8]) -> bool {
        let (shard, lookup) = self.shard(keyspace, key);
        shard.rows.contains_key(&lookup.hash)
    }

    /// Caches a row, or its absence, that was read from the snapshot after `batch`.
    pub(super) fn on_read(&self, keyspace: Keyspace, key: &[u8], row: Option<&Bytes>, batch: u64) {
        let (mut shard, lookup) = self.shard(keyspace, key);
        if let Some(&last_write) = shard.last_writes.get(lookup.slot())
            && batch >= last_write
        {
            update(&mut shard, lookup, row, last_write);
        }
    }

    /// Caches a row that `batch` wrote. Must be called before any reader sees the batch.
    pub(super) fn on_write(&self, keyspace: Keyspace, key: &[u8], row: Option<&Bytes>, batch: u64) {
        let (mut shard, lookup) = self.shard(keyspace, key);
        if let Some(last_write) = shard.last_writes.get_mut(lookup.slot()) {
            *last_write = batch;
        }
        match row {
            Some(_) => update(&mut shard, lookup, row, batch),
            // A deleted row is rarely read.
            None => drop(shard.rows.remove(&lookup.hash)),
        }
    }

    /// Frees all rows, and stops caching the rows that readers load.
    pub(super) fn close(&self) {
        for shard in &self.shards {
            *shard.lock() = Shard {
                rows: empty_rows(0),
                last_writes: Vec::new(),
            };
        }
    }

    fn shard<'k>(&self, keyspace: Keyspace, key: &'k [u8]) -> (MutexGuard<'_, Shard>, Lookup<'k>) {
        let hash = xxh3_64_with_seed(key, self.seed) ^ u64::from(keyspace.code());
        // The shard's table uses the low bits.
        let shard = self.shards.get((hash >> 32) as usize % self.shards.len());
        let shard = shard.expect("the remainder is below the number of shards");
        (shard.lock(), Lookup { keyspace, key, hash })
    }
}

fn empty_rows(bytes: u64) -> ShardRows {
    let options = OptionsBuilder::new()
        .estimated_items_capacity(usize::try_from(bytes / TYPICAL_ROW_BYTES).unwrap_or(1))
        .weight_capacity(bytes)
        .hot_allocation(HOT_SHARE)
        .build();
    let options = options.expect("both capacities are set");
    Cache::with_options(options, RowWeighter, BuildHasherDefault::default(), DefaultLifecycle::default())
}

fn update(shard: &mut Shard, lookup: Lookup<'_>, row: Option<&Bytes>, since: u64) {
    let value = row.map_or(&[][..], Bytes::as_ref);
    if lookup.key.len() + value.len() > MAX_ROW_BYTES {
        // Any cached copy is stale.
        shard.rows.remove(&lookup.hash);
        return;
    }
    let cached = CachedRow {
        bytes: Bytes::from([lookup.key, value].concat()),
        key_len: lookup.key.len() as u32,
        keyspace: lookup.keyspace,
        exists: row.is_some(),
        since,
    };
    shard.rows.insert(lookup.hash, cached);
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
    fn absence_is_cached_until_the_next_write() {
        let cache = RowCache::new(CAPACITY_BYTES);
        cache.on_write(ROWS, KEY, None, 3);
        cache.on_read(ROWS, KEY, None, 5);
        assert_eq!([2, 3, 9].map(|batch| cache.get(ROWS, KEY, batch)), [None, Some(None), Some(None)]);
        cache.on_write(ROWS, KEY, Some(&row("")), 10);
        cache.on_read(ROWS, KEY, None, 9);
        assert_eq!(cache.get(ROWS, KEY, 10), Some(Some(row(""))));
    }

    #[test]
    fn writes_of_other_keys_do_not_keep_a_reader_from_caching() {
        let cache = RowCache::new(CAPACITY_BYTES);
        (0..500_u32).for_each(|number| cache.on_write(ROWS, &number.to_be_bytes(), Some(&row("written")), 2));
        (500..1_000_u32).for_each(|number| cache.on_read(ROWS, &number.to_be_bytes(), Some(&row("read")), 1));
        let cached = (500..1_000_u32).filter(|number| cache.get(ROWS, &number.to_be_bytes(), 2).is_some());
        assert!(cached.count() > 400);
    }

    #[test]
    fn key_never_gets_the_row_of_another_with_its_hash() {
        let cache = RowCache::new(CAPACITY_BYTES);
        for (keyspace, key) in [(ROWS, &b"kez"[..]), (ROWS, b"keyy"), (ROWS, b"ke"), (Keyspace::Values, KEY)] {
            let (mut shard, lookup) = cache.shard(ROWS, KEY);
            update(&mut shard, Lookup { keyspace, key, ..lookup }, Some(&row("y")), 1);
            drop(shard);
            assert_eq!(cache.get(ROWS, KEY, 1), None);
        }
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
