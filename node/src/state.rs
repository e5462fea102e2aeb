//! The replicated state machine: what every member does with a committed entry.
//!
//! In: committed entries, in order, from `raft`. Out: one answer per command for its proposer, rows in `storage`, and a [`View`] of the
//! state between two batches for readers. Equal entries give equal rows and equal answers on every member: the only clock is the
//! entry's stamp, the only configuration is what came through the log. Absent by design: clocks, randomness, sockets, openraft, axum,
//! the free space of the disk.
//!
//! The rows are not fsynced batch by batch. `applied` is part of each batch, so after a power cut rows and `applied` go back together
//! and the log replays the rest; the log may drop entries only after [`Machine::persist`].

mod batch;
mod change;
mod checkpoint;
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
mod usage;
mod view;
mod write;

pub use change::{Change, ChangeBatch, ChangeCounts, ChangeKind, ChangeSink};
pub use checkpoint::Checkpoint;
pub use codec::DecodeError;
pub use command::{Command, Proposal};
pub use committed::{CommittedEntry, EntryBody};
pub use digest::Digest;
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
pub use tenants::{Tenant, TenantId};
pub(crate) use usage::encode_usage;
pub use view::{
    View,
    eviction::{Capacity, RecordStat},
    expired::ExpiredKeys,
    ranges::{HiddenKeys, RangeBacklog},
    scan::{PageEnd, PageSink, ScanLimits, ScanPosition, ScanRange},
};
pub use write::{Check, Otherwise, Write};
