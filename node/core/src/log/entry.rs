//! Values that the log stores: entries, their ids, and the vote. Numbers, ids and votes have a fixed-width little-endian encoding in
//! segment headers, marks and records.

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

const VOTED: u8 = 1;
const VOTE_COMMITTED: u8 = 2;

/// Reads fields from the front of a slice. Each method returns `None` if its field is truncated or invalid.
pub(super) struct FieldReader<'a>(pub(super) &'a [u8]);

impl<'a> FieldReader<'a> {
    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*head)
    }

    pub(super) fn u8(&mut self) -> Option<u8> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub(super) fn log_id(&mut self) -> Option<LogId> {
        Some(LogId {
            term: self.u64()?,
            leader: self.u64()?,
            index: self.u64()?,
        })
    }

    /// Reads a presence byte and always 24 more bytes, so that later fields have fixed offsets.
    pub(super) fn optional_log_id(&mut self) -> Option<Option<LogId>> {
        let present = self.u8()?;
        let id = self.log_id()?;
        match present {
            0 => Some(None),
            1 => Some(Some(id)),
            _ => None,
        }
    }

    pub(super) fn vote(&mut self) -> Option<Vote> {
        let term = self.u64()?;
        let flags = self.u8()?;
        let candidate = self.u64()?;
        if flags & !(VOTED | VOTE_COMMITTED) != 0 {
            return None;
        }
        Some(Vote {
            term,
            voted_for: (flags & VOTED != 0).then_some(candidate),
            committed: flags & VOTE_COMMITTED != 0,
        })
    }

    /// Returns the unread bytes.
    pub(super) fn rest(self) -> &'a [u8] {
        self.0
    }
}

pub(super) fn put_log_id(out: &mut Vec<u8>, id: LogId) {
    out.extend_from_slice(&id.term.to_le_bytes());
    out.extend_from_slice(&id.leader.to_le_bytes());
    out.extend_from_slice(&id.index.to_le_bytes());
}

pub(super) fn put_optional_log_id(out: &mut Vec<u8>, id: Option<LogId>) {
    out.push(u8::from(id.is_some()));
    match id {
        Some(id) => put_log_id(out, id),
        None => out.extend_from_slice(&[0; 24]),
    }
}

/// Writes a presence byte and always 17 more bytes.
pub(super) fn put_optional_vote(out: &mut Vec<u8>, vote: Option<Vote>) {
    out.push(u8::from(vote.is_some()));
    match vote {
        Some(vote) => put_vote(out, vote),
        None => out.extend_from_slice(&[0; 17]),
    }
}

pub(super) fn put_vote(out: &mut Vec<u8>, vote: Vote) {
    out.extend_from_slice(&vote.term.to_le_bytes());
    let voted = if vote.voted_for.is_some() { VOTED } else { 0 };
    let committed = if vote.committed { VOTE_COMMITTED } else { 0 };
    out.push(voted | committed);
    out.extend_from_slice(&vote.voted_for.unwrap_or(0).to_le_bytes());
}
