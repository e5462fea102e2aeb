//! The use cases of the data port, one method of `App` or `Accounts` for each kind of request.
//!
//! Callers pass an authenticated principal and a parsed request. This layer authorises it, builds commands for `raft`, and converts
//! refusals into problem documents. It knows nothing about HTTP or token encoding. Limits are enforced in `state`, where concurrent writes
//! are ordered; the checks here only keep commands that would be rejected out of the log.

mod accounts;
mod action;
mod activity;
mod admission;
mod blocking;
mod collections;
mod count;
mod failure;
mod feed;
mod held_view;
mod memory;
mod moves;
mod operations;
mod principal;
mod propose;
mod range;
mod read;
mod reclaim;
mod renewal;
mod restored;
mod service;
mod sliced;
mod snapshot;
#[cfg(test)]
pub(crate) mod tests;
mod throttle;
mod unchanged;
mod updates;
mod write;

pub use accounts::{AccountCall, AccountOptions, AccountVerb, Accounts, TokenRequest, UserChange};
pub use action::{Action, CostEstimate, Keys, Verb};
pub use admission::admit_blocking;
pub use admission::{Admission, Identity, SELF_ALIAS};
pub use collections::draft::{Draft, Piece, Progress, malformed_collection};
pub use collections::long_write::{TenantLock, is_long_write};
pub use collections::omission::require_value;
pub use collections::redis::takes_several_entries;
pub use collections::shape::check_collection;
pub use failure::{
    batch_too_large, history_left_behind, is_access_changed, is_moving, key_exists, key_not_found, moving, needs_kind,
    new_value_of_other_kind, precondition_failed, refusal as refused, sweep_incomplete, unauthenticated, unexpected, value_too_large,
};
pub use feed::whole::{StreamStep, WholeStates};
pub use feed::{EventFormat, Feed, FeedEvent, FeedPage, FeedStart};
pub use memory::{TenantMemory, UNTRACKED_BYTES};
pub use moves::HOLD_INTERVAL;
pub use moves::{Presence, TenantRef};
pub use operations::PatchOptions;
pub(crate) use principal::no_tenant;
pub use principal::{InitialTenant, Principal};
pub use propose::WriteOutcome;
pub use range::RangeDeleteResult;
pub use read::{CountAs, GetResult, KeysRequest, PageLimits, PageResult, ReadInfo, ReadOptions, ScanRequest};
pub use renewal::Renewal;
pub use service::App;
pub use sliced::{SlicedOutcome, Slicing};
pub use snapshot::Snapshot;
pub use throttle::StreamThrottle;
pub use updates::{RejectedUpdate, UpdateFault};
pub(crate) use write::check_sizes;
