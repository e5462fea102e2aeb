//! Repeats single requests to a bucket, so that an outage does not discard a transfer. A wrong endpoint still fails at once.

use std::{
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use kvfleet_sync::{backoff::doubled, locked::Locked};

use super::diagnosis::Cause;
use crate::error::Error;

const FIRST_DELAY: Duration = Duration::from_millis(500);
const MAX_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct RetryPolicy {
    timeout: Duration,
    state: Locked<State>,
}

#[derive(Debug, Default)]
struct State {
    contact: Contact,
    /// The last error of a request that is still being retried.
    problem: Weak<Error>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Contact {
    #[default]
    Unknown,
    Established,
    /// A request has used up the timeout. Others do not each wait as long again, until one succeeds.
    Lost,
}

impl RetryPolicy {
    pub(super) fn new(timeout: Duration) -> Self {
        let state = Locked::default();
        RetryPolicy { timeout, state }
    }

    pub(super) fn start(&self) -> Attempts<'_> {
        Attempts {
            policy: self,
            failure: None,
            delay: FIRST_DELAY,
        }
    }

    pub(super) fn problem(&self) -> Option<Error> {
        self.state.lock().problem.upgrade().map(Arc::unwrap_or_clone)
    }
}

/// The attempts of one request.
pub(super) struct Attempts<'a> {
    policy: &'a RetryPolicy,
    /// The time of the first failure, and the last error.
    failure: Option<(Instant, Arc<Error>)>,
    delay: Duration,
}

impl Attempts<'_> {
    pub(super) fn succeeded(&mut self) {
        self.failure = None;
        self.delay = FIRST_DELAY;
        self.policy.state.lock().contact = Contact::Established;
    }

    /// Waits for the next attempt, or returns the error if there is none.
    pub(super) async fn failed(&mut self, cause: Cause, error: Error) -> Result<(), Error> {
        let since = self.failure.as_ref().map_or_else(Instant::now, |(since, _)| *since);
        {
            let mut state = self.policy.state.lock();
            let timeout = self.policy.timeout;
            match (cause, state.contact) {
                (Cause::Overloaded, Contact::Unknown) | (Cause::Overloaded | Cause::Network, Contact::Established) => {}
                _ => return Err(error),
            }
            if since.elapsed() >= timeout {
                state.contact = Contact::Lost;
                return Err(error);
            }
            if state.problem.strong_count() == 0 && self.failure.is_none() {
                tracing::warn!("retrying for up to {timeout:?}: {error}");
            }
            state.problem = Arc::downgrade(&self.failure.insert((since, Arc::new(error))).1);
        }
        tokio::time::sleep(self.delay).await;
        self.delay = doubled(self.delay, 1, MAX_DELAY);
        Ok(())
    }
}
