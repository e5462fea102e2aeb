//! Computes an upper bound on the staleness of this member's applied state, from monotonic clocks only.
//!
//! The arrival time of an append proves little: it may have been buffered during a partition, and its sender may be a deposed leader. So
//! each age is measured on a single clock, and the ages are added:
//!
//! - A follower includes a tick of its clock in each response, and the leader echoes the latest tick in each append. The append was
//!   therefore created after that tick.
//! - The leader adds the time since it sent the latest request that a quorum has acknowledged. Up to then no other member can have led.
//!
//! The commit index in an append thus covers every write acknowledged up to *tick − age*. A leader sends its commit index only once it
//! belongs to its own term, because until then it does not know how far its predecessor had committed.

use std::{
    collections::VecDeque,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::{Instant as _, RaftMetrics, ServerState, async_runtime::watch::WatchReceiver as _, type_config::alias::WatchReceiverOf};
use ring::rand::{SecureRandom, SystemRandom};
use tokio::time::Instant;

use crate::{
    locked::Locked,
    raft::engine::{encoding::CommitInfo, types::Types},
};

/// Limit on remembered commit indexes that are not applied yet. When full, a newer index replaces the last one.
const MAX_PENDING: usize = 64;

/// The latest tick received from one follower; 0 before the first.
pub(crate) type LastTick = Arc<AtomicU64>;

/// Tracks the staleness of this member's applied state.
pub(crate) struct Freshness {
    origin: Instant,
    /// Random offset of the ticks, so that a tick from an earlier process run is not mistaken for one from this run.
    base: u64,
    metrics: OnceLock<WatchReceiverOf<Types, RaftMetrics<Types>>>,
    coverage: Locked<Coverage>,
}

#[derive(Debug, Default)]
struct Coverage {
    /// The applied state includes every write acknowledged up to this time.
    complete: Option<Instant>,
    /// Commit indexes not yet seen applied, each with the time up to which it covers all writes. Both values increase.
    pending: VecDeque<(u64, Instant)>,
}

impl Freshness {
    pub(crate) fn new() -> Self {
        let mut base = [0; 8];
        // Without randomness ticks start at 0. A tick from an earlier run is then still rejected, unless that run was shorter.
        let _ = SystemRandom::new().fill(&mut base);
        Freshness {
            origin: Instant::now(),
            base: u64::from_be_bytes(base),
            metrics: OnceLock::new(),
            coverage: Locked::default(),
        }
    }

    /// Provides the metrics from which this member learns that it leads.
    pub(crate) fn set_metrics(&self, metrics: WatchReceiverOf<Types, RaftMetrics<Types>>) {
        // Called once, when the group starts.
        let _ = self.metrics.set(metrics);
    }

    /// This member's clock, for an append response.
    pub(crate) fn tick(&self) -> u64 {
        self.base.wrapping_add(micros(self.origin.elapsed()))
    }

    /// On the leader: the commit information for a follower with this latest tick.
    pub(crate) fn commit_info(&self, last_tick: &AtomicU64) -> Option<CommitInfo> {
        let tick = last_tick.load(Ordering::Acquire);
        if tick == 0 {
            return None;
        }
        let (index, age) = self.leader_commit()?;
        Some(CommitInfo {
            tick,
            index,
            age_us: u32::try_from(age.as_micros()).ok()?,
        })
    }

    /// Records commit information from the leader.
    pub(crate) fn record(&self, commit: CommitInfo, applied: Option<u64>) {
        let now = Instant::now();
        let since = Duration::from_micros(self.tick().wrapping_sub(commit.tick));
        let age = since.saturating_add(Duration::from_micros(commit.age_us.into()));
        // Ignore a tick older than this process: it belongs to an earlier run.
        if since <= now.saturating_duration_since(self.origin)
            && let Some(as_of) = now.checked_sub(age)
        {
            let mut coverage = self.coverage.lock();
            // Without reads, nothing else would free the slots for newer indexes.
            if let Some(applied) = applied {
                coverage.complete_at(applied);
            }
            coverage.insert(commit.index, as_of);
        }
    }

    /// Upper bound on the age of the state at index `applied`, if known.
    pub(crate) fn age(&self, applied: Option<u64>) -> Option<Duration> {
        let commit = self.leader_commit();
        let now = Instant::now();
        let mut coverage = self.coverage.lock();
        if let Some((index, age)) = commit
            && let Some(as_of) = now.checked_sub(age)
        {
            coverage.insert(index, as_of);
        }
        coverage.complete_at(applied?).map(|as_of| now.saturating_duration_since(as_of))
    }

    /// On the leader: the commit index, and the time since its leadership was last confirmed.
    fn leader_commit(&self) -> Option<(u64, Duration)> {
        let metrics = self.metrics.get()?.borrow_watched();
        let committed = metrics.cluster_committed?;
        if metrics.state != ServerState::Leader || committed.leader_id.term != metrics.current_term {
            return None;
        }
        if let [voters] = metrics.membership_config.membership().get_joint_config().as_slice()
            && voters.len() == 1
        {
            return Some((committed.index, Duration::ZERO));
        }
        Some((committed.index, metrics.last_quorum_acked?.elapsed()))
    }
}

impl Coverage {
    fn insert(&mut self, index: u64, as_of: Instant) {
        if self.complete.is_some_and(|complete| as_of <= complete) {
            return;
        }
        let full = self.pending.len() >= MAX_PENDING;
        match self.pending.back_mut() {
            Some((last, at)) if index == *last => *at = as_of.max(*at),
            // Appends on two lanes may be reordered. Ignore one that adds no information.
            Some((last, at)) if index < *last || as_of <= *at => {}
            Some(back) if full => *back = (index, as_of),
            _ => self.pending.push_back((index, as_of)),
        }
    }

    fn complete_at(&mut self, applied: u64) -> Option<Instant> {
        while let Some((_, as_of)) = self.pending.pop_front_if(|(index, _)| *index <= applied) {
            self.complete = Some(as_of);
        }
        self.complete
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn first_read_after_many_appends_has_the_age_of_the_applied_entry() {
        let freshness = Freshness::new();
        for index in 1..=1_000_u64 {
            tokio::time::advance(Duration::from_millis(1)).await;
            let tick = freshness.tick();
            freshness.record(CommitInfo { tick, index, age_us: 0 }, index.checked_sub(5));
        }
        assert_eq!(freshness.age(Some(995)), Some(Duration::from_millis(5)));
    }
}
