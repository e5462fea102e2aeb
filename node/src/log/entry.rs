//! Values that the log stores: entries, their ids, and the vote. `codec` and `record` encode them.

use std::fmt;

use bytes::Bytes;

/// Unique id of a log entry.
///
/// Ordered by term, then leader, then index, which is Raft's "at least as up to date".
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// The leader's term.
    pub term: u64,
    /// The leader's member id.
    pub leader: u64,
    /// Position in the log. The first entry of a Raft group has index 0.
    pub index: u64,
}

impl fmt::Display for LogId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}-{}", self.term, self.leader, self.index)
    }
}

/// This member's persistent election state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Vote {
    pub term: u64,
    /// The candidate voted for, or `None` if the member has not voted in this term.
    pub voted_for: Option<u64>,
    /// Whether a quorum has granted the vote, which makes the candidate the leader.
    pub committed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub id: LogId,
    /// Opaque data. The log holds a reference while the entry is cached, so this should not be a small slice of a large buffer.
    pub payload: Bytes,
}
