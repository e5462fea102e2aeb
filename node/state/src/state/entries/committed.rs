//! Committed log entries, the input of the state machine.

use bytes::Bytes;

use super::command::Proposal;
use crate::state::rows::meta::EntryId;

#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "most entries use the large variants, and boxing would add an allocation to each"
)]
pub enum EntryBody {
    /// The empty first entry of a new leader.
    Blank,
    /// A membership in the encoding of `raft`, stored verbatim.
    Membership(Bytes),
    Proposal(Proposal),
    /// Writes in apply order, each with its own time. They always share a batch, because `applied` cannot point inside an entry.
    Writes(Vec<Proposal>),
}

impl EntryBody {
    /// Returns the number of responses that the entry produces.
    pub fn response_count(&self) -> usize {
        match self {
            EntryBody::Blank | EntryBody::Membership(_) | EntryBody::Proposal(_) => 1,
            EntryBody::Writes(writes) => writes.len(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedEntry {
    pub id: EntryId,
    pub body: EntryBody,
}
