//! Paces the retries of a long-lived operation, and ends them if the server stays unreachable.

use std::time::Duration;

use super::{backoff::Backoff, error::Error};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Tracks consecutive failures. The timeout starts at the first of them.
#[derive(Debug)]
pub(super) struct Outage {
    timeout: Duration,
    /// `None` while requests succeed.
    backoff: Option<Backoff>,
}

impl Default for Outage {
    fn default() -> Self {
        Outage::new(DEFAULT_TIMEOUT)
    }
}

impl Outage {
    pub(super) fn new(timeout: Duration) -> Self {
        Outage { timeout, backoff: None }
    }

    pub(super) fn is_ongoing(&self) -> bool {
        self.backoff.is_some()
    }

    /// Records a request that succeeded.
    pub(super) fn end(&mut self) {
        self.backoff = None;
    }

    /// Treats the timeout as passed, until a request succeeds.
    pub(super) fn expire(&mut self) {
        self.backoff = Some(Backoff::new(Duration::ZERO));
    }

    /// Sleeps before the next attempt. Returns false at once if the timeout would end first.
    pub(super) async fn pause(&mut self) -> bool {
        self.backoff.get_or_insert_with(|| Backoff::new(self.timeout)).wait().await
    }

    /// Sleeps before the next attempt. Returns `error` once the timeout has passed, and then starts over.
    pub(super) async fn wait(&mut self, error: Error) -> Result<(), Error> {
        if self.pause().await {
            return Ok(());
        }
        self.end();
        Err(error)
    }
}
