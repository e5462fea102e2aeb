//! Values and assertions that the tests of several layers share.

pub mod pages;

use std::time::{Duration, Instant};

use bytes::Bytes;
use kvfleet_api::tenant::{RateLimit, TenantConfig, TenantLimits};

use crate::state::{Condition, Kind, Put, Ttl};

/// Generous timeout for steps that take milliseconds on an idle machine.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Polls `condition` until it holds. Panics after [`TEST_TIMEOUT`].
pub async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Like [`eventually`], but blocks the thread.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Compares the samples with a file that has each name and its bytes in hexadecimal on a line. `KVNODE_BLESS=1` rewrites it.
/// `path` is relative to the working directory, which Cargo sets to the crate of the test.
pub fn assert_golden_file<'s>(path: &str, samples: impl Iterator<Item = (&'s str, impl AsRef<[u8]>)>) {
    let found: String = samples.map(|(name, bytes)| format!("{name}: {}\n", hex(bytes.as_ref()))).collect();
    if std::env::var_os("KVNODE_BLESS").is_some() {
        std::fs::write(path, &found).unwrap();
    }
    let expected = std::fs::read_to_string(path).unwrap_or_default();
    assert_eq!(found, expected, "KVNODE_BLESS=1 dev/cargo test --lib golden");
}

/// Returns a limit on requests, without one on bytes.
pub const fn request_rate(requests_per_second: u64, burst: u64) -> RateLimit {
    RateLimit {
        requests_per_second,
        burst,
        bytes_per_second: None,
    }
}

/// Returns the default limits with `change` applied.
pub fn limits(change: impl FnOnce(&mut TenantLimits)) -> TenantLimits {
    let mut limits = TenantLimits::default();
    change(&mut limits);
    limits
}

pub fn config(uid: &str, limits: TenantLimits) -> TenantConfig {
    TenantConfig {
        uid: uid.to_owned(),
        owner: "team/acme".to_owned(),
        generation: 1,
        cluster_generation: 1,
        credential_generation: 1,
        previous_credential_issued_at: None,
        limits,
    }
}

/// Builds a `Put` with all options at their defaults, for use in `Put { …, ..new_put(key, value) }`.
pub fn new_put(key: &str, value: &str) -> Put {
    Put {
        key: key.to_owned(),
        value: Bytes::copy_from_slice(value.as_bytes()),
        kind: Kind::String,
        content_type: None,
        metadata: Vec::new(),
        ttl: Ttl::Default,
        condition: Condition::None,
    }
}
