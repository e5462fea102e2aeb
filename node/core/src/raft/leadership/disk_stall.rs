//! Measures disk stalls on this member, and distinguishes a broken disk from a pause of storage that all members share.
//!
//! The same timer measures stalls of the whole process: it fires late if the process does not run.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, MissedTickBehavior};

use crate::{
    locked::Locked,
    raft::{core::Core, engine::state_machine::progress::ApplyProgress},
    runtime::latency::LatencyHistogram,
};

/// Stall duration above which a member should neither lead nor receive requests, if another member's disk works.
pub(crate) const SLOW_STALL: Duration = Duration::from_millis(1_500);
/// Stall duration above which a member notifies its peers: early enough for them to know before they reach [`SLOW_STALL`] themselves.
const REPORT_AFTER: Duration = Duration::from_millis(400);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time that one sample adds to a stall. A longer gap means that the process did not run, which is no evidence about the disk.
const MAX_SAMPLE: Duration = Duration::from_millis(300);
/// The delay of a sample that counts as a stall of the process. A busy machine causes shorter delays.
const MIN_PROCESS_STALL: Duration = Duration::from_millis(50);

/// A call that waits for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The caller: the log, or the state machine.
    pub caller: &'static str,
    /// Duration of the wait, without the time for which the process was stopped.
    pub duration: Duration,
}

impl std::fmt::Display for Stall {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Stall { caller, duration } = self;
        write!(formatter, "{caller} has waited {} ms for the disk", duration.as_millis())
    }
}

/// Sums up the time of a stall from frequent samples.
struct StallClock {
    sampled: Instant,
    counted: Duration,
}

impl StallClock {
    /// Returns the part of `waited` during which the process ran.
    fn sample(&mut self, waited: Duration, now: Instant) -> Duration {
        let step = now.saturating_duration_since(std::mem::replace(&mut self.sampled, now));
        self.counted = waited.min(self.counted + step.min(MAX_SAMPLE));
        self.counted
    }
}

struct State {
    clock: StallClock,
    /// The sender and time of the last append. openraft's own view of the leader stops while it waits for a vote to be flushed.
    last_append: Option<(u64, Instant)>,
    /// Last time at which this member or a peer reported a stall.
    last_reported: Option<Instant>,
}

/// The stall of this member's disk, in relation to those of its peers.
pub(crate) struct StallMonitor {
    core: Arc<Core>,
    progress: Arc<ApplyProgress>,
    state: Locked<State>,
    pub(crate) process_stalls: LatencyHistogram,
}

impl StallMonitor {
    pub(crate) fn new(core: Arc<Core>, progress: Arc<ApplyProgress>) -> Self {
        let state = State {
            clock: StallClock {
                sampled: Instant::now(),
                counted: Duration::ZERO,
            },
            last_append: None,
            last_reported: None,
        };
        StallMonitor {
            core,
            progress,
            state: Locked::new(state),
            process_stalls: LatencyHistogram::default(),
        }
    }

    /// The call that has waited longest, if any waits.
    pub(crate) fn current(&self) -> Option<Stall> {
        let log = self.core.wal.metrics().pending_io.map(|waited| (waited, "the log"));
        let apply = self.progress.stalled_for().map(|waited| (waited, "the state machine"));
        let longest = log.max(apply);
        let waited = longest.map_or(Duration::ZERO, |(waited, _)| waited);
        let duration = self.state.lock().clock.sample(waited, Instant::now());
        longest.map(|(_, caller)| Stall { caller, duration })
    }

    /// Whether the log waits for free space, or has waited [`SLOW_STALL`] for the disk.
    pub(crate) fn is_log_blocked(&self) -> bool {
        let log = self.core.wal.metrics();
        log.waiting_for_space || log.pending_io.is_some_and(|waited| waited >= SLOW_STALL)
    }

    /// Samples the stall and reports it to the peers, until the task is aborted.
    pub(crate) async fn run(&self) {
        let mut samples = tokio::time::interval(SAMPLE_INTERVAL);
        samples.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let delay = samples.tick().await.elapsed();
            if delay >= MIN_PROCESS_STALL {
                self.process_stalls.record(delay);
            }

            let is_stalled = self.current().is_some_and(|stall| stall.duration >= REPORT_AFTER);
            let space = self.core.transport.disk_space();
            space.set_stalled(is_stalled || self.leads_stalled_quorum());
            if is_stalled || space.is_any_peer_stalled() {
                self.state.lock().last_reported = Some(Instant::now());
            }
        }
    }

    /// Whether this member leads, and stalled followers leave it without a quorum. It then writes nothing, so its own disk may be paused
    /// unnoticed. Only a leader reports the stalls of others: members that repeated each other's reports would never stop.
    fn leads_stalled_quorum(&self) -> bool {
        let space = self.core.transport.disk_space();
        if !space.is_any_peer_stalled() || !self.core.leadership.borrow().is_leader {
            return false;
        }
        let voters = self.core.voters();
        voters.iter().filter(|id| !space.is_stalled(**id)).count() <= voters.len() / 2
    }

    /// Records an append or heartbeat from `leader`.
    pub(crate) fn record_append(&self, leader: u64) {
        self.state.lock().last_append = Some((leader, Instant::now()));
    }

    /// The stall, if it has lasted `limit` while another member leads and reports no stall of its own.
    pub(crate) fn isolated(&self, limit: Duration) -> Option<Stall> {
        let stall = self.current().filter(|stall| stall.duration >= limit)?;
        let (leader, at) = self.state.lock().last_append?;
        let space = self.core.transport.disk_space();
        // Later appends may be queued behind the stalled one, so any frame counts as a sign of life.
        let has_led_during_stall = at.elapsed() <= stall.duration + self.core.settings.election_timeout;
        (has_led_during_stall && space.peer_free(leader).is_some() && !space.is_stalled(leader)).then_some(stall)
    }

    /// Whether a stall, here or on a peer, is recent enough to explain the lack of contact with a leader.
    pub(crate) fn explains_missing_leader(&self) -> bool {
        let grace = 4 * self.core.settings.election_timeout;
        self.state.lock().last_reported.is_some_and(|at| at.elapsed() < grace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_for_which_the_process_was_stopped_is_not_part_of_a_stall() {
        let started = Instant::now();
        let mut clock = StallClock {
            sampled: started,
            counted: Duration::ZERO,
        };
        let mut sample = |waited_ms, at_ms| clock.sample(Duration::from_millis(waited_ms), started + Duration::from_millis(at_ms));
        assert_eq!(sample(100, 100).as_millis(), 100);
        assert_eq!(sample(60_100, 60_100).as_millis(), 400, "stopped for a minute");
        assert_eq!(sample(60_200, 60_200).as_millis(), 500);
        assert_eq!(sample(5, 60_300).as_millis(), 5, "the next call");
    }
}
