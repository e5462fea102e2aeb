//! Who leads, as far as this member knows, and waiting for news of it.

use std::time::Duration;

use tokio::{sync::watch, time::Instant};

/// A leader that can take nothing at the moment (its lease has run out, it hands over) is asked again after this long, unless another
/// leader shows up sooner.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Who leads, as proposals need to know it. Changes rarely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    pub(crate) leader: Option<u64>,
    /// This member leads.
    pub(crate) is_leader: bool,
    /// While it leads: a quorum has been heard within the last two leases.
    pub(crate) has_quorum: bool,
}

impl Leadership {
    /// Before anything is known.
    pub(crate) const NONE: Leadership = Leadership {
        term: 0,
        leader: None,
        is_leader: false,
        has_quorum: false,
    };

    /// The group has stopped here. Differs from every other value, so that every caller that waits is woken.
    pub(crate) const STOPPED: Leadership = Leadership {
        term: u64::MAX,
        ..Leadership::NONE
    };

    /// Whether a member leads that can take commands, as far as is known here.
    pub(crate) fn is_available(&self) -> bool {
        self.leader.is_some() && (self.has_quorum || !self.is_leader)
    }
}

/// Waits until the leadership is as asked for, or until there is no group any more.
pub(crate) async fn wait_until(leadership: &mut watch::Receiver<Leadership>, mut reached: impl FnMut(&Leadership) -> bool) {
    let _ = leadership.wait_for(|current| reached(current)).await;
}

/// Waits for another leader, or for a moment; false when the deadline has passed.
pub(crate) async fn wait_for_change(leadership: &mut watch::Receiver<Leadership>, deadline: Instant) -> bool {
    let without_leader = leadership.borrow().leader.is_none();
    let retry_at = Instant::now() + RETRY_INTERVAL;
    // Without a leader there is no member to ask again; with one, it may have become able to.
    let until = if without_leader { deadline } else { deadline.min(retry_at) };
    let changed = tokio::time::timeout_at(until, leadership.changed()).await;
    changed.is_ok() || Instant::now() < deadline
}
