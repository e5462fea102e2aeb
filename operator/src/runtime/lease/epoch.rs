//! The fencing epoch sent with each call to the members of one cluster (docs/internals/adr/0032).
//!
//! A member that reports a higher epoch has been contacted either by a successor or by a predecessor whose clock was ahead. Only a later
//! Lease renewal rules out a successor, so only then does the epoch rise above the member's. Each cluster has its own epoch, which members
//! of other clusters cannot affect.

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
    current: u64,
    /// A higher epoch that a member reported, and the time of the report.
    higher: Option<(u64, Instant)>,
}

impl Epoch {
    pub fn new(guard: LeaseGuard) -> Self {
        let state = Locked::new(State {
            current: guard.epoch(),
            higher: None,
        });
        Epoch { guard, state }
    }
}

impl Fence for Epoch {
    fn epoch(&self) -> u64 {
        let mut state = self.state.lock();
        if let Some((higher, _)) = state.higher.take_if(|(_, observed_at)| self.guard.is_confirmed_after(*observed_at)) {
            state.current = higher.saturating_add(1);
        }
        state.current
    }

    fn time_to_write(&self) -> Option<Duration> {
        self.guard.check().ok()
    }

    fn observe(&self, epoch: u64) {
        let mut state = self.state.lock();
        if epoch > state.higher.map_or(state.current, |(higher, _)| higher) {
            state.higher = Some((epoch, Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::lease::guard::ClockReading;

    #[test]
    fn epoch_rises_only_after_a_later_renewal() {
        let guard = LeaseGuard::new(Duration::from_secs(60), ClockReading::now());
        let epoch = Epoch::new(guard.clone());
        let initial = guard.epoch();
        let sent_before = ClockReading::now();
        epoch.observe(initial + 500);
        guard.renew(sent_before);
        assert_eq!(epoch.epoch(), initial, "a successor may have contacted the member");
        guard.renew(ClockReading::now());
        assert_eq!(epoch.epoch(), initial + 501);

        epoch.observe(initial + 900);
        guard.end();
        guard.renew(ClockReading::now());
        assert_eq!((epoch.epoch(), epoch.time_to_write()), (initial + 501, None));
    }
}
