//! Limits how often a feed wakes up. A wake-up and a socket write cost far more than an event, so a busy feed waits briefly and sends many
//! events at once. A quiet feed never waits, and a lagging feed only yields to other tasks.

use std::time::Duration;

use tokio::time::Instant;

/// Each open feed of the tenant adds this much to the interval between two pages, so its busy feeds together send 5,000 pages per second.
const INTERVAL_PER_FEED: Duration = Duration::from_micros(200);
/// Upper bound of the interval, and therefore of the added latency.
const MAX_INTERVAL: Duration = Duration::from_millis(50);
/// A read that finds no change under the feed's prefix writes nothing, and counts as this fraction of a page.
const EMPTY_READ_DIVISOR: u32 = 8;
/// A feed may run this far ahead of its rate, so that a short burst is not delayed.
const BURST: Duration = Duration::from_millis(200);

/// The outcome of one read of a feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// More changes may follow immediately.
    Behind,
    /// The feed reached its end with a page of changes.
    CaughtUp,
    /// The feed reached its end without a change.
    Idle,
}

/// A leaky bucket for the reads of one feed.
pub(super) struct Pacer {
    /// The time at which the bucket is empty.
    empty_at: Instant,
    is_behind: bool,
}

impl Pacer {
    pub(super) fn new() -> Self {
        Pacer {
            empty_at: Instant::now(),
            is_behind: false,
        }
    }

    /// Counts a read. `feeds` is the number of the tenant's open feeds.
    pub(super) fn record(&mut self, progress: Progress, feeds: usize) {
        let interval = INTERVAL_PER_FEED.saturating_mul(u32::try_from(feeds).unwrap_or(u32::MAX));
        let interval = interval.min(MAX_INTERVAL);
        let cost = match progress {
            Progress::Behind => Duration::ZERO,
            Progress::CaughtUp => interval,
            Progress::Idle => interval / EMPTY_READ_DIVISOR,
        };
        self.empty_at = self.empty_at.max(Instant::now()) + cost;
        self.is_behind = progress == Progress::Behind;
    }

    /// Waits until the feed may read again, or until `deadline`.
    pub(super) async fn wait(&self, deadline: Instant) {
        if self.is_behind {
            return tokio::task::yield_now().await;
        }
        let now = Instant::now();
        let until = deadline.min(now + self.empty_at.saturating_duration_since(now + BURST));
        if until > now {
            tokio::time::sleep_until(until).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records `reads` reads with `gap` between them. Returns each wait in simulated milliseconds.
    async fn waits(progress: Progress, feeds: usize, gap: Duration, reads: usize) -> Vec<u128> {
        let mut pacer = Pacer::new();
        let mut waits = Vec::new();
        for _ in 0..reads {
            pacer.record(progress, feeds);
            tokio::time::advance(gap).await;
            let start = Instant::now();
            pacer.wait(start + Duration::from_secs(10)).await;
            waits.push(start.elapsed().as_millis());
        }
        waits
    }

    #[tokio::test(start_paused = true)]
    async fn busy_feed_waits_in_proportion_to_the_open_feeds() {
        for (feeds, burst, interval) in [(100, 10, 20), (1_000, 4, 50)] {
            let waits = waits(Progress::CaughtUp, feeds, Duration::ZERO, 50).await;
            assert_eq!(waits[..burst], vec![0; burst], "{feeds} feeds");
            // The timer rounds up to a millisecond.
            assert!(waits[burst..].iter().all(|wait| wait.abs_diff(interval) <= 1), "{waits:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn quiet_single_and_lagging_feeds_never_wait() {
        for (progress, feeds, gap_ms) in [
            (Progress::CaughtUp, 100, 20),
            (Progress::Idle, 100, 3),
            (Progress::CaughtUp, 1, 1),
            (Progress::Behind, 1_000, 0),
        ] {
            let waits = waits(progress, feeds, Duration::from_millis(gap_ms), 500).await;
            assert_eq!(waits, [0; 500], "{progress:?} with {feeds} feeds");
        }
    }

    #[tokio::test]
    async fn lagging_feed_yields_and_no_feed_waits_past_its_deadline() {
        let mut pacer = Pacer::new();
        (0..1_000).for_each(|_| pacer.record(Progress::CaughtUp, 1_000));
        assert!(futures::poll!(Box::pin(pacer.wait(Instant::now()))).is_ready());
        pacer.record(Progress::Behind, 1);
        assert!(futures::poll!(Box::pin(pacer.wait(Instant::now()))).is_pending());
    }
}
