//! One member of one shard's Raft group.
//!
//! In: commands and reads from `app`, with deadlines; a log, a state machine and a transport to run on. Out: answers of the state machine,
//! views that a read may use, and a status. Absent by design: what a command means (`state`), files (`log`, `storage`), sockets (`peer`),
//! and openraft's types in any signature or byte: it is an alpha, and only this module knows it (docs/adr/0001).
//!
//! Any member takes any call. A follower hands commands to the leader, which stamps them, and asks it what a read must have applied; what
//! cannot be known is said to be unknown rather than left to a deadline.

mod core;
mod engine;
mod error;
mod evict;
mod group;
mod leadership;
mod logged_entry;
mod lru;
mod maintenance;
mod membership;
mod network;
mod parts;
mod read;
mod remote_history;
mod service;
mod settings;
mod snapshot;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests;
mod write;

#[cfg(any(test, fuzzing))]
pub(crate) use engine::encoding::fuzzing;
pub use engine::encoding::{Barrier, JoinCredential, JoinRequest, JoinResponse, MemberChange, ReleaseRequest, ReleaseResponse};
pub use error::{InitializeError, MembershipError, MembershipRefusal, NotFullyApplied, ProposeError, ReadError, StartError, TransferError};
pub use group::Group;
pub use leadership::{disk_stall::Stall, status::GroupStatus};
pub use logged_entry::{LoggedEntry, membership_payload};
pub use membership::{
    client::{ContactError, join, release},
    join::JoinTokenVerifier,
    rebuild::force_single_voter,
};
pub use read::point::ReadPoint;
pub use remote_history::{HistoryQuery, HistoryStart};
pub use settings::GroupSettings;
pub use snapshot::transfers::SnapshotCounters;
pub use write::forward_budget::ForwardCost;
