//! The replicated state machine. It applies committed entries from `raft` in order, writes rows to `storage`, returns one response per
//! command, and publishes a [`View`] for readers after each batch.
//!
//! Apply is deterministic: the same entries produce the same rows and responses on every member. The only clock is the time in the entry,
//! and all configuration arrives through the log. This module must not depend on clocks, randomness, sockets, openraft, axum or free disk
//! space.
//!
//! Batches reach the disk in the background. Each includes `applied`, so after a crash the rows and `applied` roll back together and the
//! log replays the rest. The log may drop entries only after [`Machine::persist`].

pub mod access;
pub mod accounts;
mod batch;
mod change;
pub mod codec;
mod collection;
mod entries;
#[cfg(any(feature = "testing", fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub mod fuzzing;
mod level;
mod long_write;
mod machine;
mod maintenance;
mod operation;
mod paging;
mod publisher;
mod rebuild;
pub mod rows;
pub mod snapshot;
mod tables;
mod tenants;
#[cfg(test)]
mod tests;
pub mod transfers;
mod view;

pub use change::{Change, ChangeBatch, ChangeCounts, ChangeKind, ChangeSink};
pub use codec::DecodeError;
pub use entries::refusal::ApplyError;
pub use entries::{
    command::{Command, Proposal},
    committed::{CommittedEntry, EntryBody},
    exemption::Exemption,
    refusal::Refusal,
    request_id::RequestId,
    response::{OpOutcome, Response, WritePart},
    write::{Check, Otherwise, Write},
};
pub use kvfleet_api::record::{
    list::{for_each as each_element, text_limit as list_text_limit},
    rules::parse_counter,
};
pub use level::{Level, LevelSupport};
pub use long_write::{commands::LongWriteStep, slice::Slice, table::LongWrite};
pub use machine::Machine;
pub use maintenance::WorkLimit;
pub use operation::checks;
pub use operation::{
    Add, CounterResult, Delete, DeleteResult, ListResult, NewValue, OpResponse, Operation, Pop, Push, Put, PutPaged, PutResult, Timed,
    Update,
    checks::{Condition, Ttl},
};
pub use paging::PagingEvent;
pub use publisher::{KeyChange, KeyWatch, PrefixChange, Stopped, TenantWatch, TrackedTenant, Views, WrittenKey};
pub use rows::usage::encode_usage;
pub use rows::{
    digest::{Checkpoint, Digest},
    early_paging::EarlyPaging,
    list::ListEnd,
    meta::EntryId,
    pages::{MAX_JOINED_BYTES, PageWrite, Paged, UnownedPages, draft_key, is_draft_key, is_internal_key, page_key, parse_page_key},
    ranges::RangeProgress,
    record::{Header, Kind, MAX_INLINE_BYTES, Omission, Record, ValueLocation},
};
pub use tenants::{Restored, Tenant, TenantId, TenantStatus};
pub use view::carried::RowsCursor;
pub use view::{
    View,
    copy::KeyState,
    eviction::{Capacity, RecordStat},
    expired::ExpiredKeys,
    expiry_index::ExpiryPosition,
    pending_removals::{PendingRemoval, PendingRemovals, RemovalSearch},
    ranges::{HiddenKeys, RangeBacklog},
    scan::{PageEnd, PageSink, ScanLimits, ScanPosition, ScanRange},
};
