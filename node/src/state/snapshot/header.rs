//! Whose snapshot it is, and of which moment.

use bytes::Bytes;
use kvfleet_identity::ClusterId;

use crate::state::{level::Level, meta::EntryId};

/// Which shard of which cluster a snapshot is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The cluster.
    pub cluster: ClusterId,
    /// The shard.
    pub shard: u32,
}

/// What a snapshot says of itself at its beginning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotHeader {
    /// The last entry that it contains.
    pub applied: EntryId,
    /// The feature level as of then.
    pub level: Level,
    /// The membership as of then, in raft's own encoding.
    pub membership: Option<(EntryId, Bytes)>,
}
