//! Waiting for a condition: asked again and again until it holds or the time is up.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;

use crate::time_limit;

/// Timeout of a wait that has a benchmark limit.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Between two questions lies four times what one took, within these bounds. Most start a `kubectl`: asked without rest by four tests, they
/// took 40% of two cores from the cluster.
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(750);

/// Asks until the answer is `Some`, and gives it with the time that it took. A failing question counts as "not yet".
///
/// # Errors
/// None: the type lets callers use `?` throughout.
///
/// # Panics
/// When the time is up, with what was awaited and the last failure. A panic, because it makes the test's namespace print what is in it.
pub fn until<T>(what: &str, limit: Duration, mut question: impl FnMut() -> Result<Option<T>>) -> Result<(T, Duration)> {
    let start = Instant::now();
    let mut last = None;
    loop {
        let asked = Instant::now();
        match question() {
            Ok(Some(answer)) => return Ok((answer, start.elapsed())),
            Ok(None) => {}
            Err(error) => last = Some(error),
        }
        if start.elapsed() > limit {
            match last {
                Some(error) => panic!("{what}: not within {limit:?}; the last attempt failed: {error:#}"),
                None => panic!("{what}: not within {limit:?}"),
            }
        }
        thread::sleep((asked.elapsed() * 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
    }
}

/// The same for what holds or does not; gives the time that it took.
///
/// # Errors
/// As [`until`].
pub fn until_true(what: &str, limit: Duration, mut question: impl FnMut() -> Result<bool>) -> Result<Duration> {
    Ok(until(what, limit, || Ok(question()?.then_some(())))?.1)
}

/// Like [`until`], but only a benchmark run enforces `limit`. A test waits for two minutes, or for `limit` if that is longer.
///
/// # Errors
/// As [`until`].
pub fn measured<T>(what: &str, limit: Duration, question: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let (answer, took) = until(what, limit.max(TIMEOUT), question)?;
    time_limit::check(what, took, limit);
    Ok(answer)
}

/// [`measured`] for a condition.
///
/// # Errors
/// As [`until`].
pub fn measured_true(what: &str, limit: Duration, mut question: impl FnMut() -> Result<bool>) -> Result<()> {
    measured(what, limit, || Ok(question()?.then_some(())))
}
