//! The delay between a leader's attempts to transfer leadership for disk space or clock skew.

use std::time::Duration;

use tokio::time::Instant;

/// Delay after a transfer, so that leadership does not keep rotating.
const MAX_DELAY: Duration = Duration::from_secs(30);
/// Delay after the first failure. It doubles with each further one, because an attempt pauses writes.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct TransferDelay {
    until: Option<Instant>,
    /// The delay that followed the last attempt, if that attempt failed.
    retry_delay: Option<Duration>,
}

impl TransferDelay {
    pub(super) fn has_passed(&self) -> bool {
        self.until.is_none_or(|until| Instant::now() >= until)
    }

    pub(super) fn record_success(&mut self) {
        self.retry_delay = None;
        self.until = Some(Instant::now() + MAX_DELAY);
    }

    pub(super) fn record_failure(&mut self) {
        let delay = self.retry_delay.map_or(FIRST_RETRY_DELAY, |last| MAX_DELAY.min(2 * last));
        self.retry_delay = Some(delay);
        self.until = Some(Instant::now() + delay);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn seconds_until_passed(delay: &TransferDelay) -> u64 {
        let start = Instant::now();
        while !delay.has_passed() {
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        start.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn delay_doubles_after_each_failure_and_is_longest_after_a_success() {
        let mut delay = TransferDelay::default();
        assert!(delay.has_passed());
        for expected in [4, 8, 16, 30, 30] {
            delay.record_failure();
            assert_eq!(seconds_until_passed(&delay).await, expected);
        }

        delay.record_success();
        assert_eq!(seconds_until_passed(&delay).await, 30);
        delay.record_failure();
        assert_eq!(seconds_until_passed(&delay).await, 4);
    }
}
