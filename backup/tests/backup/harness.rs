//! The processes of a test. Each is killed when it is dropped, and prints the end of its log if the test has failed.
#![allow(dead_code, unused_imports, reason = "not every test needs every part")]

pub mod bucket;
mod cluster;
mod kvbackup;
mod repository;
mod rest;
mod stored;

use std::time::Duration;

pub use self::{
    bucket::Bucket,
    cluster::{Cluster, Member, kvnode},
    kvbackup::{Kvbackup, Outcome, Running},
    repository::Backup,
    rest::{Records, Rest, parse_records},
    stored::{StoredBackup, records},
};

/// Generous, because it only bounds a test that fails.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls until `condition` succeeds. Panics with its last error after [`TIMEOUT`].
pub async fn eventually<T>(condition: impl AsyncFnMut() -> anyhow::Result<T>) -> T {
    kvfleet_local_cluster::wait::until(TIMEOUT, condition).await.unwrap()
}
