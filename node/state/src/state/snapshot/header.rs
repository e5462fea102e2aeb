//! The origin of a snapshot and the log position that it represents.

use bytes::Bytes;
use kvfleet_identity::ClusterId;

use crate::state::{level::Level, rows::meta::EntryId};

/// The cluster and shard that a snapshot belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub cluster: ClusterId,
    pub shard: u32,
}

/// The metadata in a snapshot's first frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotHeader {
    /// The last entry included in the snapshot.
    pub applied: EntryId,
    /// The feature level at that entry.
    pub level: Level,
    /// The membership at that entry, in the encoding of `raft`.
    pub membership: Option<(EntryId, Bytes)>,
}
