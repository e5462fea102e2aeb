//! A request flows through `http → app → raft → state → storage`, and no layer imports one above it. `lifecycle` assembles the layers into
//! a member.

#![allow(missing_docs, reason = "not a public library")]

pub mod admin;
pub mod app;
pub mod auth;
pub mod changefeed;
pub mod config;
pub mod data_dir;
pub mod dump_log;
#[cfg(test)]
mod fixtures;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::type_complexity)]
pub mod fuzzing;
pub mod http;
pub mod lifecycle;
pub mod limits;
mod locked;
pub mod log;
pub mod logging;
pub mod lua;
pub mod migration;
pub mod net;
pub mod panics;
pub mod peer;
pub mod protocol;
pub mod raft;
pub mod redis;
pub mod runtime;
pub mod standalone;
pub mod state;
pub mod storage;
pub mod telemetry;
#[cfg(test)]
#[path = "../../tests/faults/src/time_limit.rs"]
mod time_limit;
