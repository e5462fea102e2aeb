//! One member of a shard's Raft group. Takes commands and reads from `app`, and returns responses, readable views and a status.
//!
//! Only this module depends on openraft. Its types appear in no public signature and in no stored or transmitted format
//! (docs/internals/adr/0001).
//!
//! Every member accepts every request. A follower forwards commands to the leader, which timestamps them, and gets read indexes from it. An
//! outcome that cannot be determined is reported as unknown without waiting for the deadline.

mod access;
mod core;
mod engine;
mod error;
mod evict;
mod group;
mod leader_address;
mod leadership;
mod logged_entry;
mod lru;
mod maintenance;
mod membership;
mod network;
mod parts;
mod pipeline_depth;
mod read;
mod recent_minimum;
mod remote_history;
mod round_trips;
mod service;
mod settings;
mod snapshot;
#[cfg(test)]
mod tests;
mod write;

pub(crate) use access::{ACCESS_LEASE, has_access_changed};
#[cfg(any(test, fuzzing))]
pub(crate) use engine::encoding::fuzzing;
pub use engine::encoding::{Barrier, JoinCredential, JoinRequest, JoinResponse, MemberChange, ReleaseRequest, ReleaseResponse};
pub use error::{
    DiskShortage, InitializeError, MembershipError, MembershipRefusal, NotFullyApplied, ProposeError, ReadError, StartError, TransferError,
};
pub use group::{Group, GroupLatencies};
pub use leader_address::LeaderLocator;
pub use leadership::{disk_stall::Stall, status::GroupStatus};
pub use logged_entry::{LoggedEntry, membership_payload};
pub use membership::{
    client::{ContactError, join, release},
    form::force_single_voter,
    join::JoinTokenVerifier,
};
pub use pipeline_depth::PipelineDepth;
pub use read::{follower_check::FollowerTerm, point::ReadPoint};
pub use remote_history::{HistoryQuery, HistoryStart};
pub use round_trips::RoundTripCounts;
pub use settings::GroupSettings;
pub use snapshot::transfers::SnapshotCounters;
pub use write::forward_budget::ForwardCost;
