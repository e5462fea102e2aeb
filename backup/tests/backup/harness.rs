//! The processes of a test. Each is killed when it is dropped, and prints the end of its log if the test has failed.

pub mod bucket;
mod cluster;
mod kvbackup;
mod repository;
mod rest;
mod stored;

use std::time::Duration;

use kvfleet_client::data::{Client, PutOptions};

pub use self::{
    bucket::Bucket,
    cluster::{Cluster, kvnode},
    kvbackup::{Kvbackup, Running},
    repository::{Backup, open_repository},
    rest::{Records, Rest, parse_records},
    stored::{StoredBackup, records},
};

/// Generous, because it only bounds a test that fails.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls until `condition` succeeds. Panics with its last error after [`TIMEOUT`].
pub async fn eventually<T>(condition: impl AsyncFnMut() -> anyhow::Result<T>) -> T {
    kvfleet_harness::wait::until(TIMEOUT, condition).await.unwrap()
}

/// Returns the revision of the write.
pub async fn put(client: &Client, key: &str, value: &str) -> u64 {
    client.put(key, value.to_owned(), &PutOptions::default()).await.unwrap().revision
}
