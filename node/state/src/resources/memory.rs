//! Divides the process's memory limit among caches, memtables and requests (docs/internals/adr/0012).
//!
//! The limit belongs to the process, like the limit on open files. `lifecycle` sets it before it opens the stores, and updates it when the
//! container is resized. So a component keeps a [`Capacity`] instead of a number. Only the storage engine's block cache cannot be resized.

use std::sync::atomic::{AtomicU64, Ordering};

const MIB: u64 = 1 << 20;

/// The smallest limit, in bytes, that fits the minimum sizes and the overhead.
pub const MIN_LIMIT: u64 = 320 * MIB;
/// A process without a limit gets the sizes of this one.
pub const DEFAULT_LIMIT: u64 = 512 * MIB;

/// In bytes; 0 means none.
static LIMIT: AtomicU64 = AtomicU64::new(0);
/// The limit that has sized the block cache, in bytes.
static INITIAL_LIMIT: AtomicU64 = AtomicU64::new(DEFAULT_LIMIT);
/// The estimated size of the indexes and filters of the largest store that was opened, in bytes.
static INDEX_BYTES: AtomicU64 = AtomicU64::new(0);

/// Sizes the block cache for a store that is about to open.
pub(crate) fn expect_table_bytes(bytes: u64) {
    // Indexes and filters take about 2% of a table, and a fifth of the cache is for blocks that were read once.
    INDEX_BYTES.fetch_max(bytes / 40, Ordering::Relaxed);
}

/// Sets the limit before any store is open.
pub fn set_limit(bytes: Option<u64>) {
    INITIAL_LIMIT.store(bytes.unwrap_or(DEFAULT_LIMIT), Ordering::Relaxed);
    update_limit(bytes);
}

/// Changes the limit of a running member.
pub fn update_limit(bytes: Option<u64>) {
    LIMIT.store(bytes.unwrap_or(0), Ordering::Relaxed);
}

/// Whether the limit has fallen so far that the block cache leaves less than the minimum for the other consumers.
pub fn needs_restart() -> bool {
    limit().is_some_and(|limit| !MemoryBudget::current().has_space_for_block_cache(limit))
}

/// Returns the limit in bytes, if there is one.
pub fn limit() -> Option<u64> {
    Some(LIMIT.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
}

/// The capacity of a cache or a pool.
#[derive(Clone, Copy, Debug)]
pub enum Capacity {
    Fixed(u64),
    /// A part of the current budget.
    Budgeted(fn(MemoryBudget) -> u64),
}

impl Capacity {
    pub fn get(self) -> u64 {
        match self {
            Capacity::Fixed(capacity) => capacity,
            Capacity::Budgeted(part) => part(MemoryBudget::current()),
        }
    }
}

/// The size of each large consumer of memory, in bytes. At least 120 MiB of the limit remain for code, stacks, connections, peer frames,
/// encoded feed events and the copies of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    /// Large request bodies and responses.
    pub requests: u64,
    /// Writes that followers have forwarded to the leader.
    pub forwarded: u64,
    /// All memtables together. A small volume lowers this further.
    pub memtables: u64,
    pub row_cache: u64,
    /// Index, filter and data blocks of the storage engine.
    pub block_cache: u64,
    /// Recent log entries.
    pub log_cache: u64,
    /// Recent changes, for feeds.
    pub feed_cache: u64,
}

impl MemoryBudget {
    /// Returns the sizes for a limit in bytes. A limit below [`MIN_LIMIT`] gets the minimum sizes.
    pub fn for_limit(limit: u64) -> Self {
        // Grows linearly from `min` MiB at the minimum limit to `default` MiB at the default limit.
        let base = |min: u64, default: u64| {
            let above_min = limit.clamp(MIN_LIMIT, DEFAULT_LIMIT) - MIN_LIMIT;
            (min + (default - min) * above_min / (DEFAULT_LIMIT - MIN_LIMIT)) * MIB
        };
        // The parts leave a third of the surplus to the allocator's overhead and the page cache.
        let surplus = |sixty_fourths: u64| limit.saturating_sub(DEFAULT_LIMIT) / MIB * sixty_fourths / 64 * MIB;
        MemoryBudget {
            // An 8 MiB value takes up to 48 MiB as JSON. A response gets half of the pool, and an import is charged twice its line and
            // its zstd window.
            requests: (base(108, 128) + surplus(4)).min(1_024 * MIB),
            // One tenant gets half. That must fit the largest command, and must not fill a peer connection, whose buffer is fixed.
            forwarded: base(48, 96),
            // The engine stores their maximum when it creates a database, so they can only be flushed earlier.
            memtables: base(16, 64),
            row_cache: base(8, 48) + surplus(24),
            block_cache: base(8, 16) + surplus(8),
            log_cache: (base(4, 32) + surplus(2)).min(256 * MIB),
            feed_cache: (8 * MIB + surplus(2)).min(256 * MIB),
        }
    }

    /// The memory of running Redis commands. Only a rare large command takes more than a little, so it is not reserved.
    pub fn redis_rounds(self) -> u64 {
        self.requests / 2 + 5 * self.requests.clamp(128 * MIB, 256 * MIB) - 5 * 128 * MIB
    }

    /// Returns the sizes for the limit of this process.
    pub fn current() -> Self {
        let initial = INITIAL_LIMIT.load(Ordering::Relaxed);
        let index_bytes = INDEX_BYTES.load(Ordering::Relaxed);
        MemoryBudget::resized(initial, limit().unwrap_or(DEFAULT_LIMIT), index_bytes)
    }

    /// Returns the sizes after the limit has changed from `initial`. The block cache keeps its size, at the expense of the others.
    fn resized(initial: u64, limit: u64, index_bytes: u64) -> Self {
        let mut before = MemoryBudget::for_limit(initial);
        // A missing index block slows down the lookups of thousands of records, so indexes may take half of the row cache.
        let moved = index_bytes.saturating_sub(before.block_cache).min(before.row_cache / 2);
        before.block_cache += moved;
        let (reserved, moved) = if limit < initial {
            (before.extra_block_cache(), 0)
        } else {
            (0, moved)
        };
        let others = MemoryBudget::for_limit(limit.saturating_sub(reserved));
        MemoryBudget {
            block_cache: before.block_cache,
            row_cache: others.row_cache - moved,
            ..others
        }
    }

    /// The bytes by which the block cache exceeds that of the default limit.
    fn extra_block_cache(&self) -> u64 {
        self.block_cache.saturating_sub(MemoryBudget::for_limit(DEFAULT_LIMIT).block_cache)
    }

    fn has_space_for_block_cache(&self, limit: u64) -> bool {
        self.extra_block_cache() <= limit.saturating_sub(MIN_LIMIT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OVERHEAD: u64 = 120 * MIB;

    fn sizes(limit: u64) -> [u64; 7] {
        parts(MemoryBudget::for_limit(limit))
    }

    fn parts(budget: MemoryBudget) -> [u64; 7] {
        let MemoryBudget {
            requests,
            forwarded,
            memtables,
            row_cache,
            block_cache,
            log_cache,
            feed_cache,
        } = budget;
        [requests, forwarded, memtables, row_cache, block_cache, log_cache, feed_cache]
    }

    /// The table in docs/operations/memory.md.
    #[test]
    fn sizes_match_the_documentation() {
        for (limit, expected) in [
            (320, [108, 48, 16, 8, 8, 4, 8]),
            (512, [128, 96, 64, 48, 16, 32, 8]),
            (1_024, [160, 96, 64, 240, 80, 48, 24]),
            (4_096, [352, 96, 64, 1_392, 464, 144, 120]),
            (16_384, [1_024, 96, 64, 6_000, 2_000, 256, 256]),
        ] {
            assert_eq!(sizes(limit * MIB).map(|bytes| bytes / MIB), expected, "{limit} MiB");
        }
    }

    #[test]
    fn resized_member_fits_its_limit_or_needs_a_restart() {
        let limits = || (64..20_000).step_by(64).map(|mib| mib * MIB);
        for (initial, limit) in limits().flat_map(|initial| limits().map(move |limit| (initial, limit))) {
            let budget = MemoryBudget::resized(initial, limit, 0);
            assert_eq!(budget.block_cache, MemoryBudget::for_limit(initial).block_cache);
            if budget.has_space_for_block_cache(limit) {
                // The default block cache is 8 MiB above the smallest.
                let total = parts(budget).iter().sum::<u64>() + OVERHEAD - 8 * MIB;
                assert!(total <= limit.max(MIN_LIMIT), "{initial} to {limit}: {budget:?}");
            } else {
                // The threshold in docs/operations/memory.md. A new process never needs a restart.
                assert!(limit < initial.min(initial / 8 + 256 * MIB), "{initial} to {limit}");
            }
        }
    }

    #[test]
    fn indexes_of_a_large_store_take_up_to_half_of_the_row_cache() {
        for (index, expected) in [(50, (240, 80)), (100, (220, 100)), (5_000, (120, 200))] {
            let budget = MemoryBudget::resized(1_024 * MIB, 1_024 * MIB, index * MIB);
            assert_eq!((budget.row_cache / MIB, budget.block_cache / MIB), expected);
        }
        let limits = || (320..5_000).step_by(16).map(|mib| mib * MIB);
        for (initial, limit) in limits().flat_map(|initial| limits().map(move |limit| (initial, limit))) {
            let budget = MemoryBudget::resized(initial, limit, u64::MAX);
            let total = parts(budget).iter().sum::<u64>() + OVERHEAD - 8 * MIB;
            let is_valid = if budget.has_space_for_block_cache(limit) {
                total <= limit
            } else {
                limit < initial
            };
            assert!(is_valid, "{initial} to {limit}: {budget:?}");
        }
    }

    #[test]
    fn sizes_fit_the_limit_and_never_shrink_as_it_grows() {
        let mut previous = sizes(0);
        assert_eq!(previous, sizes(MIN_LIMIT));
        for limit in (MIN_LIMIT..20_000 * MIB).step_by(999_983).chain([1 << 40, u64::MAX]) {
            let current = sizes(limit);
            assert!(current.iter().sum::<u64>() + OVERHEAD <= limit, "{limit} bytes: {current:?}");
            assert!(previous.iter().zip(current).all(|(before, now)| *before <= now), "{limit} bytes");
            previous = current;
        }
    }
}
