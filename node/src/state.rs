//! The replicated state machine. It applies committed entries from `raft` in order, writes rows to `storage`, returns one response per
//! command, and publishes a [`View`] for readers after each batch.
//!
//! Apply is deterministic: the same entries produce the same rows and responses on every member. The only clock is the time in the entry,
//! and all configuration arrives through the log. This module must not depend on clocks, randomness, sockets, openraft, axum or free disk
//! space.
//!
//! Batches are not fsynced individually. Each batch includes `applied`, so after a power loss the rows and `applied` roll back together and
//! the log replays the rest. The log may drop entries only after [`Machine::persist`].

pub mod access;
pub mod accounts;
mod batch;
mod change;
pub mod codec;
mod command;
mod committed;
mod digest;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
mod join_tokens;
pub(crate) mod keys;
mod level;
mod list;
mod machine;
mod maintenance;
pub(crate) mod meta;
mod op_time;
mod operation;
mod overlay;
mod publisher;
mod ranges;
mod record;
mod refusal;
mod request_id;
mod response;
mod settings;
pub mod snapshot;
mod tables;
mod tenants;
#[cfg(test)]
mod tests;
mod tombstone;
pub mod transfers;
mod usage;
mod view;
mod write;

pub use change::{Change, ChangeBatch, ChangeCounts, ChangeKind, ChangeSink};
pub use codec::DecodeError;
pub use command::{Command, Proposal};
pub use committed::{CommittedEntry, EntryBody};
pub use digest::{Checkpoint, Digest};
pub use level::{Level, LevelSupport};
pub use list::ListEnd;
pub(crate) use list::{for_each as each_element, text_limit as list_text_limit};
pub use machine::Machine;
pub use maintenance::WorkLimit;
pub use meta::EntryId;
pub(crate) use operation::checks;
pub(crate) use operation::parse_counter;
pub use operation::{
    Add, CounterResult, Delete, DeleteResult, ListResult, NewValue, OpResponse, Operation, Pop, Push, Put, PutResult, Timed, Update,
    checks::{Condition, Ttl},
};
pub use publisher::{Stopped, Views};
pub use ranges::RangeProgress;
pub use record::{Header, Kind, MAX_INLINE_BYTES, Record, ValueLocation};
pub use refusal::Refusal;
pub use request_id::RequestId;
pub use response::{OpOutcome, Response, WritePart};
pub(crate) use tenants::commands::first_level_limits;
pub use tenants::{Restored, Tenant, TenantId};
pub(crate) use usage::encode_usage;
pub use view::{
    View,
    copy::KeyState,
    eviction::{Capacity, RecordStat},
    expired::ExpiredKeys,
    ranges::{HiddenKeys, RangeBacklog},
    scan::{PageEnd, PageSink, ScanLimits, ScanPosition, ScanRange},
};
pub use write::{Check, Otherwise, Write};
