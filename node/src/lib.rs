//! `kvnode`: one member of a kvfleet cluster.
//!
//! A request goes `http → app → raft → state → storage`, and no layer names one above it. `lifecycle` assembles a member of them all.

mod accept;
pub mod admin;
pub mod app;
pub mod auth;
mod caller;
pub mod config;
pub mod connections;
pub mod data_dir;
pub mod descriptors;
pub mod dump_log;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::type_complexity)]
pub mod fuzzing;
pub mod health;
pub mod history;
pub mod http;
mod json;
pub mod lifecycle;
pub mod log;
pub mod logging;
pub mod metrics;
pub mod migration;
pub mod otlp;
pub mod panics;
pub mod peer;
pub mod problem;
pub mod raft;
pub mod rates;
mod recency;
pub mod relay;
pub mod runtime;
pub mod shares;
pub mod standalone;
pub mod state;
pub mod storage;
#[cfg(test)]
#[path = "../../proof/src/time_limit.rs"]
mod time_limit;
pub mod tls;
