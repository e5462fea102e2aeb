//! Divides the process's memory limit among caches, memtables and requests (docs/internals/adr/0012).
//!
//! The limit belongs to the process, like the limit on open files. `lifecycle` sets it before it opens the stores, and each component reads
//! its size when it is created.

use std::sync::atomic::{AtomicU64, Ordering};

const MIB: u64 = 1 << 20;

/// The smallest limit, in bytes, that fits the minimum sizes and the overhead.
pub const MIN_LIMIT: u64 = 320 * MIB;
/// A process without a limit gets the sizes of this one.
pub const DEFAULT_LIMIT: u64 = 512 * MIB;

/// In bytes; 0 means none.
static LIMIT: AtomicU64 = AtomicU64::new(0);

/// Sets the limit for the components that are created from now on.
pub fn set_limit(bytes: Option<u64>) {
    LIMIT.store(bytes.unwrap_or(0), Ordering::Relaxed);
}

/// Returns the limit in bytes, if there is one.
pub fn limit() -> Option<u64> {
    Some(LIMIT.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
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

    /// Returns the sizes for the limit of this process.
    pub fn current() -> Self {
        MemoryBudget::for_limit(limit().unwrap_or(DEFAULT_LIMIT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OVERHEAD: u64 = 120 * MIB;

    fn sizes(limit: u64) -> [u64; 7] {
        let MemoryBudget {
            requests,
            forwarded,
            memtables,
            row_cache,
            block_cache,
            log_cache,
            feed_cache,
        } = MemoryBudget::for_limit(limit);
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
