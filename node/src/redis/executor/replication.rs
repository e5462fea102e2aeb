//! The condition of WAIT. The replicas of a tenant are the followers of its shard.

use std::time::Duration;

use bytes::Bytes;
use kvfleet_node_core::app::App;
use kvfleet_redis::{keyspace::Error, number::parse_integer};
use tokio::time::{Instant, sleep};

/// The progress of followers is polled, so that waiting connections add no work to each write.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct ReplicaWait<'a> {
    app: &'a App,
    /// A log index that covers every acknowledged write.
    index: u64,
    replicas: usize,
    timeout: Duration,
}

impl<'a> ReplicaWait<'a> {
    pub(crate) fn parse(app: &'a App, arguments: &[Bytes]) -> Result<Self, Error> {
        let [replicas, timeout] = arguments else {
            return Err(Error::syntax());
        };
        let replicas = parse_integer(replicas)?.try_into().unwrap_or(0);
        let timeout = match parse_integer(timeout).map_err(|_| Error::new("timeout is not an integer or out of range"))? {
            ..0 => return Err(Error::new("timeout is negative")),
            0 => Duration::MAX,
            milliseconds => Duration::from_millis(milliseconds.unsigned_abs()),
        };
        let index = app.latest_view().applied().map_or(0, |applied| applied.index);
        Ok(ReplicaWait {
            app,
            index,
            replicas,
            timeout,
        })
    }

    /// Counts the replicas that have the writes on disk.
    pub(crate) fn count(&self) -> usize {
        self.app.leader().followers_with(self.index)
    }

    /// Returns the count once it is high enough, or after the timeout.
    pub(crate) async fn finished(&self) -> usize {
        let started = Instant::now();
        loop {
            let count = self.count();
            let remaining = self.timeout.saturating_sub(started.elapsed());
            if count >= self.replicas || remaining.is_zero() {
                return count;
            }
            sleep((started.elapsed() / 4).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL).min(remaining)).await;
        }
    }
}
