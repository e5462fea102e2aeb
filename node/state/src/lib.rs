//! The lowest layers of a member: the replicated state machine, and the storage of its rows.

#![allow(missing_docs, reason = "not a public library")]

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used)]
pub mod fixtures;
pub mod prefetch;
pub mod resources;
pub mod state;
pub mod storage;

use kvfleet_sync::locked;
