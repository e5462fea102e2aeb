//! Detects whether lookups wait for the disk. While the page cache serves them, a prefetch only adds work.

use std::{
    cell::Cell,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use super::store::Warmth;

/// A lookup that takes this long has waited for the disk, a lock or a CPU.
const SLOW_LOOKUP: Duration = Duration::from_micros(60);
/// The store is cold for this many batches after it is opened, and after a disk read.
const COLD_BATCHES: u64 = 256;

thread_local! {
    /// The bytes that this thread had read from disks at its last check.
    static READ_BYTES: Cell<u64> = const { Cell::new(0) };
}

#[derive(Default)]
pub(super) struct DiskReads {
    last_batch: AtomicU64,
}

impl DiskReads {
    /// Call it on the thread of the lookup.
    pub(super) fn record(&self, batch: u64, took: Duration) {
        self.record_with(batch, took, has_read_from_disk);
    }

    fn record_with(&self, batch: u64, took: Duration, has_read: impl FnOnce() -> bool) {
        // The check takes system calls, so a store that is known to be cold skips it.
        if took >= SLOW_LOOKUP && self.age(batch) >= COLD_BATCHES / 8 && has_read() {
            self.last_batch.fetch_max(batch, Ordering::Relaxed);
        }
    }

    pub(super) fn warmth(&self, batch: u64) -> Warmth {
        if self.age(batch) < COLD_BATCHES {
            Warmth::Cold
        } else {
            Warmth::Warm
        }
    }

    fn age(&self, batch: u64) -> u64 {
        batch.saturating_sub(self.last_batch.load(Ordering::Relaxed))
    }
}

/// Whether this thread has read from a disk since its last check. True if the kernel does not report that.
fn has_read_from_disk() -> bool {
    let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
    let bytes = counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok());
    bytes.is_none_or(|bytes| READ_BYTES.replace(bytes) != bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slow_lookup_that_reads_the_disk_makes_the_store_cold() {
        let reads = DiskReads::default();
        assert_eq!(reads.warmth(1), Warmth::Cold);
        reads.record_with(1_000, SLOW_LOOKUP / 2, || true);
        reads.record_with(1_000, SLOW_LOOKUP, || false);
        assert_eq!(reads.warmth(1_000), Warmth::Warm);
        reads.record_with(1_000, SLOW_LOOKUP, || true);
        assert_eq!(
            [1_000, 1_000 + COLD_BATCHES].map(|batch| reads.warmth(batch)),
            [Warmth::Cold, Warmth::Warm]
        );
    }
}
