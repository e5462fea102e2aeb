//! End-to-end tests, one topic per file. They run in parallel, each in its own namespace.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

mod access;
mod adoption;
mod backups;
mod batches;
mod certificates;
mod deletion;
mod failover;
mod gitops;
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
mod shards;
mod status;
mod storage;
mod tenancy;
mod tenant_names;
mod tenants;
mod tokens;
mod validation;
mod volumes;
