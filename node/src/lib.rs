//! The top layers of a member: the Redis port, the migration of stored data, and `lifecycle`, which assembles all layers.
//!
//! The other layers are in `kvfleet-node-core` and `kvfleet-node-state`.

#![allow(missing_docs, reason = "not a public library")]

pub mod dump_log;
pub mod lifecycle;
pub mod lua;
pub mod migration;
pub mod panics;
pub mod redis;
