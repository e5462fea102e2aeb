//! `kvbackup`: copies a cluster's tenants into a repository, and restores them from it.
//!
//! - [`repository`] stores objects in a directory or a bucket, and defines their names and encoding.
//! - [`catalog`] finds the recovery points and their chains, from the names alone.
//! - [`prune`] applies the retention.
//! - [`members`] sends requests to the cluster.
//! - [`cli`] is the command line.
#![allow(missing_docs)]

pub mod catalog;
pub mod cli;
pub mod clock;
pub mod error;
pub mod members;
pub mod merge;
pub mod prune;
pub mod repository;
pub mod status_server;
