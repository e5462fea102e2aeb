//! Tests of the responses to disk failures inside the member.

use kvfleet_api::error::Outcome;

use super::*;
use crate::{
    fixtures::limits,
    log::fake::{FakeDisk, FlushMode},
};

/// The bytes that corrupt a file, and the distance between them.
const CORRUPTION: (&[u8], usize) = (b"spoiled", 16 << 10);

/// Corrupts every blob file at regular offsets.
fn corrupt_values(directory: &std::path::Path) {
    use std::os::unix::fs::FileExt;
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            corrupt_values(&path);
        } else if directory.ends_with("blobs") {
            let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
            let length = usize::try_from(file.metadata().unwrap().len()).unwrap();
            for offset in (CORRUPTION.1..length).step_by(CORRUPTION.1) {
                file.write_all_at(CORRUPTION.0, offset as u64).unwrap();
            }
        }
    }
}

/// Repeats a request until it returns 500, and asserts that the response reveals no internals. Returns the body and the parsed problem.
async fn expect_internal_error(send: impl AsyncFn() -> TestResponse) -> (String, Problem) {
    let failed = async {
        loop {
            let response = send().await;
            if response.status == 500 {
                return (String::from_utf8(response.body.to_vec()).unwrap(), response.problem());
            }
        }
    };
    let (text, problem) = tokio::time::timeout(TEST_TIMEOUT, failed).await.unwrap();
    assert_eq!((problem.code, problem.retryable), (Code::Internal, true));
    for detail in [
        "keyspace", "values", "checksum", "damaged", "log", "flush", "raft", "/tmp", "os error",
    ] {
        assert!(!text.contains(detail), "`{detail}` must not be revealed to a tenant: {text}");
    }
    (text, problem)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_value_is_an_internal_error() {
    let limits = limits(|limits| limits.max_value_size = 4 << 20);
    let client = Client::with_limits(limits).await;
    let mut rng = fastrand::Rng::with_seed(7);
    // More than the engine keeps in memory before it writes a file.
    for key in ["a", "b", "c", "d"] {
        let value: Vec<u8> = std::iter::repeat_with(|| rng.u8(..)).take(4 << 20).collect();
        assert_eq!(client.call("PUT", &format!("keys/{key}"), &[], value).await.status, 201);
    }
    let read = async || {
        corrupt_values(client.member.data_dir());
        // Reads use the files after the next write.
        client.put("small", "v").await;
        client.get("a").await
    };
    let (_, problem) = expect_internal_error(read).await;
    assert_eq!(problem.detail, "the member cannot read its store; try again");
    assert_eq!(client.get("small").await.status, 200, "intact records are still served");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_log_flush_is_an_internal_error() {
    let disk = FakeDisk::new();
    let member_disk = disk.clone();
    let member = TestMember::start_on(move |_| Arc::new(member_disk)).await;
    let client = Client::for_member(member, TenantLimits::default()).await;
    assert_eq!(client.put("a", "1").await.status, 201);
    disk.set_flush(FlushMode::Fails);
    let (_, problem) = expect_internal_error(async || client.call("PUT", "keys/a", &[("kv-timeout", "1s")], "2").await).await;
    assert_eq!(problem.outcome, Some(Outcome::Unknown), "it may be in the log");
    expect_internal_error(async || client.get("a").await).await;
}
