//! The notes in which `kvbackup` records the runs of a restore. The state machine does not interpret them.

use crate::state::codec::numbered::message;

/// Number of notes that a shard remembers.
pub(crate) const MAX_NOTES: usize = 16_384;

/// A text that never changes once it is stored. The proposer bounds its size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreNote {
    /// The transfer id.
    pub id: String,
    pub name: String,
    pub text: String,
}

message!(RestoreNote { 1 = id, 2 = name, 3 = text });
