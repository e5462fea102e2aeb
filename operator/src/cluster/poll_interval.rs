//! Poll and resync intervals of a cluster without watch events (docs/internals/adr/0032).
//!
//! The intervals grow with the number of clusters, so a small fleet is polled often, and a large one costs about as much as a medium one.

use std::time::Duration;

/// The requeue interval while a change is in progress.
const MIN_WAIT_INTERVAL: Duration = Duration::from_millis(200);
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Below the idle timeout of connections to members, and well below the 30 s within which a lost quorum must be reported.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(8);
const POLLS_PER_SECOND: u32 = 100;
const MIN_RESYNC_INTERVAL: Duration = Duration::from_secs(8);
const MAX_RESYNC_INTERVAL: Duration = Duration::from_secs(120);
const RESYNCS_PER_SECOND: u32 = 4;

#[derive(Clone, Copy, Debug)]
pub struct PollInterval {
    /// The interval between polls of a group.
    pub poll: Duration,
    /// The interval between full reconciles of a cluster in steady state.
    pub resync: Duration,
}

impl PollInterval {
    pub fn for_fleet(clusters: usize) -> Self {
        let base = Duration::from_secs(clusters as u64);
        PollInterval {
            poll: (base / POLLS_PER_SECOND).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL),
            resync: (base / RESYNCS_PER_SECOND).clamp(MIN_RESYNC_INTERVAL, MAX_RESYNC_INTERVAL),
        }
    }

    /// Returns the requeue interval of a cluster that has waited for `age`. Beyond the minimum, it prolongs the wait by at most a tenth.
    pub fn while_waiting(self, age: Duration) -> Duration {
        (age / 10).clamp(MIN_WAIT_INTERVAL, self.poll)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::outcome::STATUS_GRACE_PERIOD;

    #[test]
    fn wait_backs_off_and_lost_quorum_is_reported_within_30_s() {
        let intervals = [0, 10, 3_600].map(|age| PollInterval::for_fleet(500).while_waiting(Duration::from_secs(age)).as_millis());
        assert_eq!(intervals, [200, 1_000, 5_000]);
        assert!(PollInterval::for_fleet(100_000).poll * 2 + STATUS_GRACE_PERIOD < Duration::from_secs(30));
    }
}
