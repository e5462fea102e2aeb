//! The delays between the attempts of a request.

use std::time::Duration;

use kvfleet_sync::backoff::doubled;
use tokio::time::{Instant, sleep};

pub(super) const MIN_DELAY: Duration = Duration::from_millis(50);
pub(super) const MAX_DELAY: Duration = Duration::from_secs(1);

/// Exponential backoff from 50 ms to 1 s, within a timeout.
#[derive(Debug)]
pub struct Backoff {
    start: Instant,
    timeout: Duration,
    delay: Duration,
}

impl Backoff {
    /// Starts the timeout, which may be [`Duration::MAX`].
    pub fn new(timeout: Duration) -> Self {
        Backoff {
            start: Instant::now(),
            timeout,
            delay: MIN_DELAY,
        }
    }

    /// Returns the rest of the timeout.
    pub fn remaining(&self) -> Duration {
        self.timeout.saturating_sub(self.start.elapsed())
    }

    /// Sleeps before the next attempt. Returns false at once if the timeout would end first.
    pub async fn wait(&mut self) -> bool {
        if self.delay >= self.remaining() {
            return false;
        }
        sleep(self.delay).await;
        self.delay = doubled(self.delay, 1, MAX_DELAY);
        true
    }
}
