//! Maintenance commands: removal of expired records, range-deleted records, unowned pages, tombstones and deleted tenants.
//! `raft` schedules them. Each removal has a [`WorkLimit`].

pub(super) mod expiry;
pub(super) mod pages;
pub(super) mod range;
pub(super) mod reap;

use super::codec::numbered::message;

/// Limit on the work of one entry. All members and all later writes wait while the entry is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkLimit {
    /// Maximum number of rows to remove.
    pub rows: u32,
    /// Stops once this many bytes of rows have been read. The last row may exceed the limit.
    pub bytes: u64,
}

message!(WorkLimit { 1 = rows, 2 = bytes });

impl WorkLimit {
    /// One step of background work: about 10 ms, and at most 2 MiB plus one record in memory.
    pub const STEP: WorkLimit = WorkLimit { rows: 500, bytes: 2 << 20 };

    /// Returns the default limit with a different row count.
    #[cfg(any(test, feature = "testing"))]
    pub const fn rows(rows: u32) -> WorkLimit {
        WorkLimit { rows, ..WorkLimit::STEP }
    }
}
