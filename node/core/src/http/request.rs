//! Strict parsing of requests into the types of `app` and `state`. Anything unsupported is rejected by name, never ignored.
//! [`context::RequestContext`] holds a request while it is handled.

mod blocks;
pub(super) mod body;
pub(super) mod boolean;
mod canonical;
pub(super) mod coding;
pub(super) mod condition;
pub(super) mod context;
pub(super) mod cursor;
mod decoder;
pub(super) mod expiry;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
pub(super) mod headers;
pub(super) mod idempotency;
pub(super) mod key;
pub(super) mod kind;
pub(super) mod lines;
pub(super) mod metadata;
pub(super) mod operations;
pub(super) mod patch;
pub(super) mod prefer;
pub(super) mod query;
pub(super) mod reject;
pub(super) mod timestamp;
mod trace;
