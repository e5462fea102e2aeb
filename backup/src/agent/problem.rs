//! The current error of a task that retries forever. It is logged when it starts and when it ends, not at each attempt.

use std::{fmt::Display, time::Duration};

use kvfleet_sync::backoff::doubled;

use super::ticks::Tick;
use crate::error::{Error, Result};

/// A single run gives up when a task has failed this often, and for this long. An election takes less time.
const PERSISTENT_FAILURES: u32 = 3;
const PERSISTENT_DURATION: Duration = Duration::from_secs(8);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub(super) struct Problem(Option<Failing>);

#[derive(Clone, Debug)]
struct Failing {
    task: String,
    error: Error,
    since: Tick,
    failures: u32,
    is_persistent: bool,
    is_hidden: bool,
}

impl Problem {
    /// Records the result of an attempt. `task` names it in the log.
    pub(super) fn record<T>(&mut self, task: impl Display, result: &Result<T>) {
        let previous = self.0.take();
        let Err(error) = result else {
            if previous.is_some() {
                tracing::info!("{task} works again");
            }
            return;
        };
        // Messages are not compared, because they contain addresses and object names.
        if previous.as_ref().is_none_or(|previous| previous.error.reason != error.reason) {
            tracing::warn!(reason = ?error.reason, "{task} failed and will be retried: {error}");
        }
        let (since, failures) = previous.map_or((Tick::now(), 1), |previous| (previous.since, previous.failures.saturating_add(1)));
        self.0 = Some(Failing {
            task: task.to_string(),
            error: error.clone(),
            since,
            failures,
            is_persistent: failures >= PERSISTENT_FAILURES && since.elapsed() >= PERSISTENT_DURATION,
            is_hidden: false,
        });
    }

    /// Removes the error from the status while a long attempt makes progress. The failures still count if that attempt fails too.
    pub(super) fn hide(&mut self) {
        if let Some(failing) = &mut self.0 {
            failing.is_hidden = true;
        }
    }

    pub(super) fn error(&self) -> Option<&Error> {
        self.0.as_ref().filter(|failing| !failing.is_hidden).map(|failing| &failing.error)
    }

    /// Returns the error with its task, even if it is hidden, once the task has failed this often in a row.
    pub(super) fn after_failures(&self, failures: u32) -> Option<Error> {
        let Failing { task, error, .. } = self.0.as_ref().filter(|failing| failing.failures >= failures)?;
        Some(Error::new(error.reason, format!("{task} fails: {error}")))
    }

    pub(super) fn is_persistent(&self) -> bool {
        self.0.as_ref().is_some_and(|failing| failing.is_persistent)
    }

    /// Returns a delay that doubles with each failure.
    pub(super) fn retry_delay(&self) -> Duration {
        let doublings = self.0.as_ref().map_or(0, |failing| failing.failures.saturating_sub(1));
        doubled(Duration::from_secs(1), doublings, MAX_RETRY_DELAY)
    }
}
