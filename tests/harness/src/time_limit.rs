//! Wall-clock limits, which only a benchmark run enforces.
//!
//! A scenario runs as a test by default, and as a benchmark with `KVFLEET_ENFORCE_LIMITS=1`.

use std::time::Duration;

/// Returns whether this is a benchmark run: `KVFLEET_ENFORCE_LIMITS` is set, and is neither empty nor `0`.
pub fn is_enforced() -> bool {
    std::env::var_os("KVFLEET_ENFORCE_LIMITS").is_some_and(|value| !value.is_empty() && value != "0")
}

/// Prints a measured duration and its limit.
///
/// # Panics
/// In a benchmark run, if `measured` exceeds `limit`.
#[track_caller]
pub fn check(label: &str, measured: Duration, limit: Duration) {
    println!("{label}: {measured:.2?} (benchmark limit: {limit:.2?})");
    assert!(
        measured <= limit || !is_enforced(),
        "{label}: {measured:.2?} exceeds the limit of {limit:.2?}"
    );
}
