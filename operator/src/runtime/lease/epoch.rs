//! The epoch that calls to the members of one cluster carry (docs/adr/0032).
//!
//! In: the term's guard, and the epoch that each member answers with. Out: the epoch to send. A member with a higher one has met either
//! a successor, or a predecessor whose clock was ahead. The next renewal of the Lease tells which: only then does the epoch rise above the
//! member's. Absent: other clusters, whose epoch no member of this one can move.

use std::time::{Duration, Instant};

use kvfleet_client::admin::Fence;

use super::guard::LeaseGuard;
use crate::runtime::locked::Locked;

#[derive(Debug)]
pub struct Epoch {
    guard: LeaseGuard,
    state: Locked<State>,
}

#[derive(Debug)]
struct State {
    own: u64,
    /// A higher one, and when a member told it.
    higher: Option<(u64, Instant)>,
}

impl Epoch {
    pub fn new(guard: LeaseGuard) -> Self {
        let state = Locked::new(State {
            own: guard.epoch(),
            higher: None,
        });
        Epoch { guard, state }
    }
}

impl Fence for Epoch {
    fn epoch(&self) -> u64 {
        let mut state = self.state.lock();
        if let Some((higher, _)) = state.higher.take_if(|(_, told)| self.guard.is_confirmed_after(*told)) {
            state.own = higher.saturating_add(1);
        }
        state.own
    }

    fn time_to_write(&self) -> Option<Duration> {
        self.guard.check().ok()
    }

    fn observe(&self, epoch: u64) {
        let mut state = self.state.lock();
        if epoch > state.higher.map_or(state.own, |(higher, _)| higher) {
            state.higher = Some((epoch, Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::lease::guard::Moment;

    #[test]
    fn only_a_later_renewal_lifts_the_epoch_above_a_members() {
        let guard = LeaseGuard::new(Duration::from_secs(60), Moment::now());
        let (epoch, own) = (Epoch::new(guard.clone()), guard.epoch());
        let sent_before = Moment::now();
        epoch.observe(own + 500);
        guard.renew(sent_before);
        assert_eq!(epoch.epoch(), own, "the member may have met a successor");
        guard.renew(Moment::now());
        assert_eq!(epoch.epoch(), own + 501);

        epoch.observe(own + 900);
        guard.end();
        guard.renew(Moment::now());
        assert_eq!((epoch.epoch(), epoch.time_to_write()), (own + 501, None));
    }
}
