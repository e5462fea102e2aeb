//! Waiting for a condition: asked again and again until it holds or the time is up.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;

use crate::time_limit;

/// Timeout of a wait that has a benchmark limit.
const MEASURED_TIMEOUT: Duration = Duration::from_secs(120);

/// Between two questions lies four times what one took, within these bounds. Most start a `kubectl`: asked without rest by four tests, they
/// took 40% of two cores from the cluster.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(750);

/// Asks until the answer is `Some`, and gives it with the time that it took. A failing question counts as "not yet".
///
/// # Errors
/// None: the type lets callers use `?` throughout.
///
/// # Panics
/// When the time is up, with what was awaited and the last failure. A panic, because it makes the test's namespace print what is in it.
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
                Some(error) => panic!("{description}: not within {timeout:?}; the last attempt failed: {error:#}"),
                None => panic!("{description}: not within {timeout:?}"),
            }
        }
        thread::sleep((attempt_start.elapsed() * 4).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
    }
}

/// The same for what holds or does not; gives the time that it took.
///
/// # Errors
/// As [`until`].
pub fn until_true(description: &str, timeout: Duration, mut check: impl FnMut() -> Result<bool>) -> Result<Duration> {
    Ok(until(description, timeout, || Ok(check()?.then_some(())))?.1)
}

/// Like [`until`], but only a benchmark run enforces `limit`. A test waits for two minutes, or for `limit` if that is longer.
///
/// # Errors
/// As [`until`].
pub fn measured<T>(description: &str, limit: Duration, check: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let (value, took) = until(description, limit.max(MEASURED_TIMEOUT), check)?;
    time_limit::check(description, took, limit);
    Ok(value)
}

/// [`measured`] for a condition.
///
/// # Errors
/// As [`until`].
pub fn measured_true(description: &str, limit: Duration, mut check: impl FnMut() -> Result<bool>) -> Result<()> {
    measured(description, limit, || Ok(check()?.then_some(())))
}
