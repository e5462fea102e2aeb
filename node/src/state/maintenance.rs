//! What the leader proposes by itself: expired records, what range deletes hide and the rows of deleted tenants go, the feature level rises.
//! All members wait while such an entry is applied, so each has a [`WorkLimit`]. When it is due: `raft`.

pub(super) mod expiry;
pub(super) mod level;
pub(super) mod range;
pub(super) mod reap;
pub(super) mod tombstones;

use super::codec::numbered::message;

/// How much one entry may remove. All members wait while it is applied, and so does every write behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkLimit {
    /// At most so many rows …
    pub rows: u32,
    /// … and no further one when rows of so many bytes have been read: the last one may exceed it.
    pub bytes: u64,
}

message!(WorkLimit { 1 = rows, 2 = bytes });

impl WorkLimit {
    /// Of the steps in which background work is done: some 10 ms of work, and at most 2 MiB and one record in memory.
    pub const STEP: WorkLimit = WorkLimit { rows: 500, bytes: 2 << 20 };

    /// So many rows, and the usual bytes.
    #[cfg(test)]
    pub(crate) const fn rows(rows: u32) -> WorkLimit {
        WorkLimit { rows, ..WorkLimit::STEP }
    }
}
