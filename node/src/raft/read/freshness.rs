//! How old what this member has applied may be, by monotonic clocks only. In: what appends tell of the leader's commit index, and what
//! openraft knows of the quorum. Out: the moment as of which the applied state is certainly complete. Absent: refusing a read for it
//! (`local`).
//!
//! That an append has just come says little: it may have lain in a buffer while the network was cut, and its sender may be a leader that
//! the others have replaced. So each age is measured on one clock, and the ages are added up:
//!
//! - a follower puts a tick of its clock into each answer, and the leader puts the last tick that it has from that follower into each
//!   append: the append was certainly made after that tick;
//! - the leader adds how long ago it sent what a quorum has acknowledged since: until then no other member can have led.
//!
//! So the commit index in an append covers everything that was acknowledged up to *tick − age*. A leader tells its commit index only when
//! that is of its own term: before, it does not know how far its predecessor had come.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::{Instant as _, RaftMetrics, ServerState, async_runtime::watch::WatchReceiver as _, type_config::alias::WatchReceiverOf};
use ring::rand::{SecureRandom, SystemRandom};
use tokio::time::Instant;

use crate::raft::engine::{encoding::CommitInfo, types::Types};

/// How many commit indexes that are not applied yet are remembered. The last one then stands for all that come after it.
const MAX_PENDING: usize = 64;

/// The last tick that was heard from one follower; 0 before the first.
pub(crate) type LastTick = Arc<AtomicU64>;

/// What one member knows of its own age.
pub(crate) struct Freshness {
    origin: Instant,
    /// Where its ticks begin, at random: a tick of an earlier life of this member is not taken for one of this life.
    base: u64,
    metrics: OnceLock<WatchReceiverOf<Types, RaftMetrics<Types>>>,
    coverage: Mutex<Coverage>,
}

#[derive(Debug, Default)]
struct Coverage {
    /// What is applied was complete at this moment.
    complete: Option<Instant>,
    /// Commit indexes that were not applied when they were last looked at, and as of when each covers everything; both rise.
    pending: VecDeque<(u64, Instant)>,
}

impl Freshness {
    pub(crate) fn new() -> Self {
        let mut base = [0; 8];
        // Without randomness ticks begin at 0, and one of an earlier life is still refused unless that life was shorter.
        let _ = SystemRandom::new().fill(&mut base);
        Freshness {
            origin: Instant::now(),
            base: u64::from_be_bytes(base),
            metrics: OnceLock::new(),
            coverage: Mutex::default(),
        }
    }

    /// From now on this member knows when it leads.
    pub(crate) fn set_metrics(&self, metrics: WatchReceiverOf<Types, RaftMetrics<Types>>) {
        // Called once, when the group starts.
        let _ = self.metrics.set(metrics);
    }

    /// This member's clock, for an answer to an append.
    pub(crate) fn tick(&self) -> u64 {
        self.base.wrapping_add(micros(self.origin.elapsed()))
    }

    /// What this member, if it leads, tells a follower that it heard this tick from.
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

    /// Takes in what the leader told.
    pub(crate) fn record(&self, commit: CommitInfo) {
        let now = Instant::now();
        let since = Duration::from_micros(self.tick().wrapping_sub(commit.tick));
        let age = since.saturating_add(Duration::from_micros(commit.age_us.into()));
        // Older than this life: the tick is of another one, or the news is of no use.
        if since <= now.saturating_duration_since(self.origin)
            && let Some(as_of) = now.checked_sub(age)
        {
            self.coverage().insert(commit.index, as_of);
        }
    }

    /// How old at most the state is that has applied this index; none while that is not known.
    pub(crate) fn age(&self, applied: Option<u64>) -> Option<Duration> {
        let commit = self.leader_commit();
        let now = Instant::now();
        let mut coverage = self.coverage();
        if let Some((index, age)) = commit
            && let Some(as_of) = now.checked_sub(age)
        {
            coverage.insert(index, as_of);
        }
        coverage.complete_at(applied?).map(|as_of| now.saturating_duration_since(as_of))
    }

    /// On the leader: its commit index, and how long ago it certainly led.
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

    fn coverage(&self) -> MutexGuard<'_, Coverage> {
        self.coverage.lock().unwrap_or_else(PoisonError::into_inner)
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
            // Appends of two lanes may overtake each other: what says less than is known is left out.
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
