//! The part of a tenant's row that `state::paging` maintains.

use crate::state::codec::numbered::message;

/// The state of a tenant's early paging, which only release 0.7.0 uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EarlyPaging {
    pub is_on: bool,
    /// The shard's revision when early paging last ended, or 0.
    pub ended_revision: u64,
    /// The last recorded read of the feed, in Unix milliseconds.
    pub feed_read_ms: Option<u64>,
}

message!(EarlyPaging { 1 = is_on, 2 = ended_revision, 3 = feed_read_ms });
