//! The top layers of a member: the Redis port, the migration of stored data, and `lifecycle`, which assembles all layers.
//!
//! The other layers are in `kvfleet-node-core` and `kvfleet-node-state`. All three crates refer to a layer as `crate::NAME`.

#![allow(missing_docs, reason = "not a public library")]

pub mod dump_log;
pub mod lifecycle;
pub mod lua;
pub mod migration;
pub mod panics;
pub mod redis;

pub use kvfleet_node_core::{
    admin, app, auth, changefeed, config, data_dir, http, ingress, limits, log, logging, net, peer, protocol, raft, runtime, standalone,
    telemetry,
};
pub use kvfleet_node_state::{state, storage};
use kvfleet_sync::locked;
