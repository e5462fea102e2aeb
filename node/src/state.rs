//! The replicated state machine: what every member does with a committed entry.
//!
//! In: committed entries, in order, from `raft`. Out: one answer per command for its proposer, rows in `storage`, and a [`View`] of the
//! state between two batches for readers. Equal entries give equal rows and equal answers on every member: the only clock is the
//! entry's stamp, the only configuration is what came through the log. Absent by design: clocks, randomness, sockets, openraft, axum,
//! the free space of the disk.
//!
//! The rows are not fsynced batch by batch. `applied` is part of each batch, so after a power cut rows and `applied` go back together
//! and the log replays the rest; the log may drop entries only after [`Machine::persist`].

mod change;
mod checkpoint;
pub mod codec;
mod command;
mod digest;
mod draft;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
mod input;
mod join_tokens;
pub(crate) mod keys;
mod level;
mod list;
mod machine;
mod maintain;
pub(crate) mod meta;
mod moment;
mod operation;
mod overlay;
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
mod views;
mod write;

pub use change::{Change, ChangeCounts, ChangeKind, Changes, Keeper};
pub use checkpoint::Checkpoint;
pub use codec::DecodeError;
pub use command::{Command, Proposal};
pub use digest::Digest;
pub use input::{Body, Input};
pub use level::{Level, Supported};
pub use list::End;
pub(crate) use list::{each as each_element, text_limit as list_text_limit};
pub use machine::Machine;
pub use maintain::Bound;
pub use meta::Applied;
pub(crate) use operation::checks;
pub(crate) use operation::number;
pub use operation::{
    Add, Counted, Delete, Deletion, Done, Listed, NewValue, Operation, Pop, Push, Put, Timed, Update, Written,
    checks::{Condition, Ttl},
};
pub use ranges::RangeDeleted;
pub use record::{Header, INLINE_BYTES, Kind, Record, ValuePlace};
pub use refusal::Refusal;
pub use request_id::RequestId;
pub use response::{Answer, Part, Response};
pub(crate) use tenants::commands::first_limits;
pub use tenants::{Tenant, TenantId};
pub(crate) use usage::encode_usage;
pub use view::{
    View,
    expired::Expired,
    idle::{Room, Stocked},
    ranges::{Hidden, Left},
    scan::{Collect, Ended, Reached, ScanLimits, ScanRange},
};
pub use views::{Stopped, Views};
pub use write::{Check, Otherwise, Write};
