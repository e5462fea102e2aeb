//! The use cases of the data port, one method of `App` for each kind of request.
//!
//! Callers pass an authenticated principal and a parsed request. This layer authorises it, builds commands for `raft`, and converts
//! refusals into problem documents. It knows nothing about HTTP or token encoding. Limits are enforced in `state`, where concurrent writes
//! are ordered; the checks here only keep commands that would be rejected out of the log.

mod accounts;
mod action;
mod admission;
mod blocking;
mod draft;
mod eviction;
mod failure;
mod feed;
mod long_write;
mod memory;
mod moves;
mod omission;
mod operations;
mod page_debt;
mod parts;
mod principal;
mod propose;
mod range;
mod read;
mod read_tracking;
mod reap;
mod redis;
mod restored;
mod service;
mod sliced;
mod staged_pages;
mod sweep;
#[cfg(test)]
pub(crate) mod tests;
mod throttle;
mod write;

pub use accounts::{AccountCall, AccountOptions, AccountVerb, TokenRequest, UserChange};
pub use action::{Action, CostEstimate, Keys, Verb};
pub use admission::admit_blocking;
pub use admission::{Admission, Identity, SELF_ALIAS};
pub use draft::{Draft, Piece, Progress, malformed_collection};
pub use failure::{
    batch_too_large, history_left_behind, is_moving, key_exists, key_not_found, moving, precondition_failed, refusal as refused,
    sweep_incomplete, unauthenticated, unexpected, value_too_large,
};
pub use feed::{EventFormat, Feed, FeedEvent, FeedPage, FeedStart};
pub use long_write::{TenantLock, is_long_write};
pub use memory::{TenantMemory, UNTRACKED_BYTES};
pub use moves::HOLD_INTERVAL;
pub use moves::{Presence, TenantRef};
pub use omission::require_value;
pub use operations::PatchOptions;
pub use parts::PartReader;
pub(crate) use principal::no_tenant;
pub use principal::{InitialTenant, Principal};
pub use propose::WriteOutcome;
pub use range::RangeDeleteResult;
pub use read::{CountAs, GetResult, KeysRequest, PageLimits, PageResult, ReadInfo, ReadOptions, ScanRequest};
pub use redis::takes_several_entries;
pub use service::App;
pub use sliced::{SlicedOutcome, Slicing};
pub use throttle::StreamThrottle;
pub(crate) use write::{check_sizes, put_result};
