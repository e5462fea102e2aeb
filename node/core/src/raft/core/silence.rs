//! The time that a member has run without contact with its leader or, as the leader, with a quorum.
//!
//! The time is counted in heartbeat ticks, not read from a clock. A process that the scheduler or the hypervisor has paused could not have
//! received anything, so a pause of any length counts as one tick.

use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use crate::raft::settings::GroupSettings;

/// Counter of the ticks since the last contact, and the decisions that depend on it.
pub(crate) struct SilenceCounter {
    ticks: AtomicU32,
    tick: Duration,
    election_timeout: Duration,
    lease: Duration,
}

impl SilenceCounter {
    /// A member starts without contact.
    pub(super) fn new(settings: &GroupSettings) -> Self {
        SilenceCounter {
            ticks: AtomicU32::new(u32::MAX / 2),
            tick: settings.heartbeat_interval,
            election_timeout: settings.election_timeout,
            lease: settings.lease(),
        }
    }

    pub(crate) fn reset(&self) {
        self.ticks.store(0, Relaxed);
    }

    /// Counts one tick without contact. Only the heartbeat task writes the counter.
    pub(crate) fn tick(&self) {
        self.ticks.store(self.ticks.load(Relaxed).saturating_add(1), Relaxed);
    }

    fn elapsed(&self) -> Duration {
        self.tick.saturating_mul(self.ticks.load(Relaxed))
    }

    /// Whether a pre-vote may be granted. After a pause of the whole machine every lease has expired by the clock; this gives the leader
    /// time to renew them. It does not delay the election timer, which waits for the whole lease.
    pub(crate) fn allows_pre_vote(&self) -> bool {
        self.elapsed() >= self.lease / 2
    }

    /// Whether the silence has lasted so long that an election should have ended it.
    pub(crate) fn has_lost_contact(&self) -> bool {
        self.elapsed() >= 2 * self.election_timeout
    }

    /// Whether a leader may send heartbeats. One that reaches some followers but no quorum would keep them from voting for a better
    /// connected member. So after one election timeout it alternates between two timeouts of silence, which is enough for an election,
    /// and one of heartbeats, which finds a quorum that has returned.
    pub(crate) fn allows_heartbeats(&self) -> bool {
        (self.elapsed().as_millis() / self.election_timeout.as_millis().max(1)).is_multiple_of(3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decisions_follow_the_ticks_since_the_last_contact() {
        let silence = SilenceCounter {
            ticks: AtomicU32::new(0),
            tick: Duration::from_millis(75),
            election_timeout: Duration::from_millis(900),
            lease: Duration::from_millis(600),
        };
        for ticks in 0..60 {
            assert_eq!(silence.allows_pre_vote(), ticks >= 4, "after {ticks} ticks");
            assert_eq!(silence.allows_heartbeats(), matches!(ticks, 0..12 | 36..48), "after {ticks} ticks");
            assert_eq!(silence.has_lost_contact(), ticks >= 24, "after {ticks} ticks");
            silence.tick();
        }
        silence.reset();
        assert!(silence.allows_heartbeats() && !silence.allows_pre_vote());
    }
}
