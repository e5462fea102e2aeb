//! This member's knowledge of the current leader, and functions that wait for it to change.

use std::time::Duration;

use tokio::{sync::watch, time::Instant};

/// Delay before retrying a leader that is temporarily unavailable (expired lease, transfer in progress), unless the leader changes first.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The leadership state that proposals and reads depend on. Changes rarely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    pub(crate) leader: Option<u64>,
    /// Whether this member is the leader.
    pub(crate) is_leader: bool,
    /// On the leader: whether a quorum has responded within the last two lease periods.
    pub(crate) has_quorum: bool,
}

impl Leadership {
    /// The initial value.
    pub(crate) const NONE: Leadership = Leadership {
        term: 0,
        leader: None,
        is_leader: false,
        has_quorum: false,
    };

    /// The group has stopped on this member. Differs from every other value, so that all waiters wake up.
    pub(crate) const STOPPED: Leadership = Leadership {
        term: u64::MAX,
        ..Leadership::NONE
    };

    /// Returns the term if this member is its leader.
    pub(crate) fn own_term(&self) -> Option<u64> {
        self.is_leader.then_some(self.term)
    }

    /// Whether there is a leader that can accept commands, as far as this member knows.
    pub(crate) fn is_available(&self) -> bool {
        self.leader.is_some() && (self.has_quorum || !self.is_leader)
    }
}

/// Waits until `reached` returns true or the group is dropped.
pub(crate) async fn wait_until(leadership: &mut watch::Receiver<Leadership>, mut reached: impl FnMut(&Leadership) -> bool) {
    let _ = leadership.wait_for(|current| reached(current)).await;
}

/// Waits for a leadership change or for the retry interval. Returns false once the deadline has passed.
pub(crate) async fn wait_for_change(leadership: &mut watch::Receiver<Leadership>, deadline: Instant) -> bool {
    let without_leader = leadership.borrow().leader.is_none();
    let retry_at = Instant::now() + RETRY_INTERVAL;
    // Without a leader there is nothing to retry. A known leader may become available again.
    let until = if without_leader { deadline } else { deadline.min(retry_at) };
    let changed = tokio::time::timeout_at(until, leadership.changed()).await;
    changed.is_ok() || Instant::now() < deadline
}
