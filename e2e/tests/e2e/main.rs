//! End-to-end tests, one topic per file. They run in parallel, each in its own namespace.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

mod access;
mod backups;
mod certificates;
mod deletion;
mod failover;
mod guides;
mod hibernation;
mod idle;
mod keys;
mod limits;
mod memory;
mod platform;
mod rebuild;
mod rollouts;
mod scaling;
mod status;
mod storage;
mod tenancy;
mod tenants;
mod validation;
mod volumes;
