//! End-to-end tests, one topic per file. They run in parallel, each in its own namespace.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

mod access;
mod backups;
mod certificates;
mod failover;
mod guides;
mod idle;
mod keys;
mod limits;
mod maintenance;
mod memory;
mod namespace_restores;
mod platform;
mod redis;
mod rollouts;
mod scaling;
mod status;
mod strict_platform;
mod tenants;
mod volumes;
