//! `kvbackup`: copies a cluster's tenants into a repository, and restores them from it.
//!
//! - [`repository`] stores objects in a directory or a bucket, and defines their names and encoding.
//! - [`catalog`] finds the recovery points and their chains, from the names alone.
//! - [`prune`] applies the retention.
//! - [`members`] sends requests to the cluster.
//! - [`merge`] computes a tenant's state from a chain, and [`recovery`] finds the tenants of a time.
//! - [`restore`] and [`drill`] load that state with a [`transfer`], and report their [`progress`]. [`manifests`] prints its settings.
//! - [`agent`] copies the cluster continuously.
//! - [`mover`] moves tenants between shards.
//! - [`cli`] is the command line.
#![allow(missing_docs)]

pub mod agent;
pub mod catalog;
pub mod cli;
pub mod clock;
pub mod drill;
pub mod error;
pub mod findings;
pub mod manifests;
pub mod members;
pub mod merge;
pub mod mover;
pub mod progress;
pub mod prune;
pub mod recovery;
pub mod repository;
pub mod restore;
pub mod status_server;
pub mod transfer;
