//! `kvbackup`: copies a cluster's tenants into a repository, and restores them from it.
//!
//! - [`repository`] stores objects in a directory or a bucket, and defines their names and encoding.
//! - [`catalog`] finds the recovery points and their chains, from the names alone.
//! - [`prune`] applies the retention.
#![allow(missing_docs)]

pub mod catalog;
pub mod clock;
pub mod error;
pub mod merge;
pub mod prune;
pub mod repository;
