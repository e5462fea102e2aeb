//! Polls a condition until it holds or a timeout expires.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;

use crate::time_limit;

/// Timeout of a wait that has a benchmark limit.
const MEASURED_TIMEOUT: Duration = Duration::from_secs(120);

/// The poll interval is four times the duration of the last check, within these bounds. Most checks spawn `kubectl`, and four tests that
/// poll without a pause take 40% of two cores from the cluster.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(750);

/// Polls until `check` returns `Some`, and returns the value and the elapsed time. A failed check is retried.
///
/// Never returns an error. The `Result` lets callers use `?` throughout.
///
/// # Panics
/// Panics on timeout, with the description and the last error, so that the test's namespace prints its contents.
pub fn until<T>(description: &str, timeout: Duration, mut check: impl FnMut() -> Result<Option<T>>) -> Result<(T, Duration)> {
    let start = Instant::now();
    let mut last_error = None;
    loop {
        let attempt_start = Instant::now();
        match check() {
            Ok(Some(value)) => return Ok((value, start.elapsed())),
            Ok(None) => {}
            Err(error) => last_error = Some(error),
        }
        if start.elapsed() > timeout {
            match last_error {
                Some(error) => panic!("{description}: timed out after {timeout:?}; the last attempt failed: {error:#}"),
                None => panic!("{description}: timed out after {timeout:?}"),
            }
        }
        thread::sleep((attempt_start.elapsed() * 4).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
    }
}

/// Like [`until`], for a boolean condition. Returns the elapsed time.
pub fn until_true(description: &str, timeout: Duration, mut check: impl FnMut() -> Result<bool>) -> Result<Duration> {
    Ok(until(description, timeout, || Ok(check()?.then_some(())))?.1)
}

/// Like [`until`], but only a benchmark run enforces `limit`. A test waits for two minutes, or for `limit` if that is longer.
pub fn measured<T>(description: &str, limit: Duration, check: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let (value, took) = until(description, limit.max(MEASURED_TIMEOUT), check)?;
    time_limit::check(description, took, limit);
    Ok(value)
}

/// Like [`measured`], for a boolean condition.
pub fn measured_true(description: &str, limit: Duration, mut check: impl FnMut() -> Result<bool>) -> Result<()> {
    measured(description, limit, || Ok(check()?.then_some(())))
}
