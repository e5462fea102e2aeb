//! What a user does with a cluster, one topic per file. These tests run side by side, each in a namespace of its own.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

mod adoption;
mod batches;
mod certificates;
mod deletion;
mod failover;
mod fit;
mod gitops;
mod guides;
mod hibernation;
mod idle;
mod keys;
mod limits;
mod memory;
mod names;
mod rebuild;
mod refusals;
mod rollouts;
mod scaling;
mod shards;
mod storage;
mod tenancy;
mod tenants;
mod tokens;
mod truth;
mod volumes;
