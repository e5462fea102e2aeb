//! The middle layers of a member: replication, tenants' requests, and the REST and admin ports.
//!
//! A request flows through `http → app → raft → state → storage`, and no layer imports one above it.

#![allow(missing_docs, reason = "not a public library")]

pub mod activity;
pub mod admin;
pub mod app;
pub mod auth;
pub mod changefeed;
pub mod config;
pub mod data_dir;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::type_complexity)]
pub mod fuzzing;
pub mod http;
pub mod ingress;
pub mod limits;
pub mod log;
pub mod logging;
pub mod metering;
pub mod net;
pub mod peer;
pub mod protocol;
pub mod raft;
pub mod runtime;
pub mod salvage;
pub mod standalone;
pub mod telemetry;

#[cfg(test)]
use kvfleet_harness::time_limit;

#[cfg(test)]
use kvfleet_node_state::fixtures;
use kvfleet_node_state::{prefetch, state, storage};
use kvfleet_sync::locked;
