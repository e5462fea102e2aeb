//! What the state machine is given: the committed entries of the log, in order.

use bytes::Bytes;

use super::{command::Proposal, meta::EntryId};

/// What a log entry carries.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "most are the large ones, and a box would cost each of them an allocation"
)]
pub enum EntryBody {
    /// Nothing: a new leader's first entry.
    Blank,
    /// A membership in raft's own encoding, kept as it is.
    Membership(Bytes),
    /// A command with its stamp.
    Proposal(Proposal),
    /// Writes, each with its stamp, in order. All of them are in one batch: `applied` names entries, so no batch ends inside of one.
    Writes(Vec<Proposal>),
}

impl EntryBody {
    /// How many answers it is given.
    pub fn response_count(&self) -> usize {
        match self {
            EntryBody::Blank | EntryBody::Membership(_) | EntryBody::Proposal(_) => 1,
            EntryBody::Writes(writes) => writes.len(),
        }
    }
}

/// A committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedEntry {
    /// Where it stands in the log.
    pub id: EntryId,
    /// What it carries.
    pub body: EntryBody,
}
