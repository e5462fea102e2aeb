//! Configuration of the log, validated in [`Wal::open`](super::Wal::open).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::error::OpenError;
use super::segment;
use crate::runtime::memory::Capacity;

const MIB: u64 = 1 << 20;

#[derive(Clone)]
pub struct WalOptions {
    /// Size of a preallocated segment.
    pub segment_bytes: u64,
    /// Size of a segment that is allocated while a caller waits: the first one, and any that is needed before a spare is ready. It is small
    /// because it is zeroed synchronously (about 20 ms for 8 MiB, 200 ms for 64 MiB).
    pub first_segment_bytes: u64,
    /// Number of purged segments to keep for reuse.
    pub spare_segments: usize,
    /// Size of the cache of recent entries, including per-entry overhead.
    pub cache_bytes: Capacity,
    /// Size at which a group is closed. Further requests go into the next group.
    pub group_bytes: usize,
    /// Idle time after which a mark is flushed without waiting for the next group.
    pub idle_flush: Duration,
    /// Retry interval while the disk is full.
    pub space_retry: Duration,
    /// Called once, on one of the log's threads, after a failed write or flush. The process must stop serving and exit, because the page
    /// cache may have dropped written data.
    pub on_fatal: Arc<dyn Fn(io::Error) + Send + Sync>,
}

impl Default for WalOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 64 * MIB,
            first_segment_bytes: 8 * MIB,
            spare_segments: 2,
            cache_bytes: Capacity::Budgeted(|budget| budget.log_cache),
            group_bytes: 4 << 20,
            idle_flush: Duration::from_millis(5),
            space_retry: Duration::from_millis(250),
            on_fatal: Arc::new(|error| tracing::error!(%error, "the write-ahead log has failed")),
        }
    }
}

impl WalOptions {
    pub(super) fn validate(&self) -> Result<(), OpenError> {
        for (option, found) in [
            ("segment_bytes", self.segment_bytes),
            ("first_segment_bytes", self.first_segment_bytes),
        ] {
            if found < segment::MIN_BYTES || found > u64::from(u32::MAX) {
                return Err(OpenError::InvalidOption {
                    option,
                    found,
                    remedy: "16384 to 4294967295 bytes",
                });
            }
        }
        if self.group_bytes == 0 {
            return Err(OpenError::InvalidOption {
                option: "group_bytes",
                found: 0,
                remedy: "at least 1 byte",
            });
        }
        Ok(())
    }
}
