//! Errors returned by a group.

use std::io;

use kvfleet_api::error::Outcome;

use crate::{limits::rate::RateExceeded, state::Level, storage::StoreError};

/// Maximum size of an encoded command: the values of the largest batch, plus a quarter for keys and metadata. Fits in one frame.
pub(super) const MAX_COMMAND_BYTES: usize = 20 << 20;

/// The disks lack the space for a long write. It has not begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this write needs {needed} bytes of free disk space until its old values are freed, and the shard's disks can give it {usable}: \
     change fewer keys at once, delete records, or enlarge the volumes"
)]
pub struct DiskShortage {
    pub(super) needed: u64,
    pub(super) usable: u64,
}

/// Failure to start a group.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The timing settings are inconsistent.
    #[error(
        "heartbeatInterval and electionTimeout do not fit together: make electionTimeout at least six times heartbeatInterval ({reason})"
    )]
    Settings { reason: String },
    /// The transport belongs to another member.
    #[error(
        "the transport belongs to member {transport}, but the group is started for {group}: start both with the id of the data \
         directory"
    )]
    MemberMismatch { transport: u64, group: u64 },
    /// The apply thread could not be started.
    #[error("cannot start applying entries")]
    Apply { source: io::Error },
    /// The state machine is missing entries that the log has purged.
    #[error(
        "the log has purged its entries up to {purged}, and the state machine has only those up to {applied}: its files were lost or \
         replaced; replace this member"
    )]
    StateBehindLog { purged: u64, applied: u64 },
    /// The log requires a feature level that this binary does not support.
    #[error(transparent)]
    NewerLevel(StoreError),
    /// The log or the state machine cannot be read.
    #[error("cannot recover from the log and the state machine: {reason}")]
    Recover { reason: String },
}

/// Failure to get a response to a command. An `outcome` field states whether the command may have been applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// There is no leader, or the leader that received the command was lost.
    #[error("the shard has no leader that can take the command; try again")]
    NoLeader { outcome: Outcome },
    #[error("the command did not complete before the deadline")]
    Deadline { outcome: Outcome },
    /// The command was not proposed.
    #[error("the member is shutting down")]
    Draining,
    /// The command exceeds the size limit of a log entry. It was not proposed.
    #[error("the command is larger than {} bytes", MAX_COMMAND_BYTES)]
    TooLarge,
    /// The disks lack the space for the command. It was not proposed.
    #[error(
        "the shard's disks lack the space for this write: write less at once, delete records, or enlarge the volumes; deletes fail \
         only on a completely full disk"
    )]
    NoSpace,
    /// Some members may not support the command yet. It was not proposed.
    #[error(
        "this needs feature level {needs}, and the shard is at level {level}: the level rises automatically once every member supports \
         it and nothing holds it"
    )]
    NotYetSupported { needs: Level, level: Level },
    /// Too many of the tenant's forwarded commands are waiting at the leader. This one was not proposed.
    #[error(
        "too many bytes of the tenant's writes wait at the shard's leader, forwarded by other members: send fewer or smaller ones at a \
         time; then try again"
    )]
    Overloaded,
    /// The tenant has exceeded its rate limit, summed over all members. The command was not proposed.
    #[error("{0}")]
    RateLimited(RateExceeded),
    /// The leader cannot confirm the admission of a write. It was not proposed.
    #[error("the tenant's credentials or limits have changed during the request; try again")]
    AccessChanged,
    /// The command may or may not have been applied.
    #[error("the member has failed: {0}")]
    Failed(String),
}

/// A committed write was not applied by every voter before the deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{missing} of {voters} members had not applied it before the deadline")]
pub struct NotFullyApplied {
    /// Number of members that have not confirmed the write.
    pub missing: usize,
    pub voters: usize,
}

/// Failure to serve a read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader was reachable before the deadline.
    #[error("the shard has no leader that can confirm the read; try again")]
    NoLeader,
    /// The deadline passed while the member was catching up.
    #[error("the read was not ready before the deadline")]
    Deadline,
    /// The member has never been in a group, or has not yet recovered the state that it had before its restart.
    #[error("the member has not caught up since it started; try another one")]
    NotReady,
    /// The tenant has exceeded its rate limit, summed over all members.
    #[error("{0}")]
    RateLimited(RateExceeded),
    #[error("the member is shutting down")]
    Draining,
    #[error("the member has failed: {0}")]
    Failed(String),
}

/// Failure to form a group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitializeError {
    /// The list contains a learner, or does not contain this member.
    #[error("the members must be voters and include this one, {id}")]
    InvalidMembers { id: u64 },
    /// The member already belongs to a different group.
    #[error("the member is part of another formation: {members:?}")]
    Conflict {
        /// That group's member ids in hexadecimal. Empty if this member has voted but has not received the membership yet.
        members: Vec<String>,
    },
    #[error("the member has failed: {0}")]
    Failed(String),
}

/// Failure to transfer leadership.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error("there is no other voter to lead")]
    NoOtherVoter,
    /// No other voter was both up to date and responsive before the deadline, or none was elected.
    #[error("no other voter took over before the deadline")]
    Deadline,
    #[error("the member has failed: {0}")]
    Failed(String),
}

/// A membership change that failed or has not finished yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// Nothing was changed.
    #[error("{detail}")]
    Refused {
        refusal: MembershipRefusal,
        /// The problem and its remedy.
        detail: String,
    },
    /// The change continues after the deadline; the text describes its progress. Repeat the request to wait for it.
    #[error("{0}")]
    StillRunning(String),
    /// No leader was available before the deadline.
    #[error("the shard has no leader that can change its members; try again")]
    NoLeader,
    #[error("the member is shutting down")]
    Draining,
    #[error("the member has failed: {0}")]
    Failed(String),
}

macro_rules! refusals {
    ($($(#[$doc:meta])* $variant:ident = $code:literal),* $(,)?) => {
        /// The rule that a refused membership change violates.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum MembershipRefusal { $($(#[$doc])* $variant),* }

        impl MembershipRefusal {
            #[cfg(test)]
            pub(super) const ALL: [MembershipRefusal; [$($code),*].len()] = [$(MembershipRefusal::$variant),*];

            pub(super) const fn code(self) -> u8 { match self { $(MembershipRefusal::$variant => $code),* } }

            pub(super) const fn from_code(code: u8) -> Option<Self> {
                match code { $($code => Some(MembershipRefusal::$variant),)* _ => None }
            }
        }
    };
}

refusals! {
    /// Too few of the resulting voters are reachable.
    QuorumAtRisk = 1,
    /// The last voter would be removed.
    LastVoter = 2,
    /// The learner is too far behind, or is unreachable.
    NotCaughtUp = 3,
    /// The id belongs to a member with another name or address.
    IdTaken = 4,
    /// The member has been in a group before, and ids are never reused.
    NotBlank = 5,
    /// Another member has the name or the address.
    AddressTaken = 6,
    /// Another change is in progress.
    OtherChange = 7,
    /// The member does not exist, or has the wrong role for the change.
    NoSuchMember = 8,
    /// The address is unreachable, or belongs to a different member.
    Unreachable = 9,
    /// The group would exceed the maximum number of voters.
    TooManyVoters = 10,
    /// The member's binary does not support the group's feature level.
    LevelUnknown = 11,
}
