//! What happens on one connection. In: requests that begin and end, writes that wait. Out: of how little use the connection is.
//!
//! Its own task writes, without a lock; the roster reads, and takes the connection away with one exchange that a beginning request loses or
//! wins as a whole: an idle connection that is let go has begun nothing.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::time::Instant;

/// A client that connects sends a request's head with it, or within this time on any network.
const SILENT_AFTER: Duration = Duration::from_secs(1);
/// A client that has taken nothing of its answers for this long does not read.
const STUCK_AFTER: Duration = Duration::from_secs(5);
/// One that has taken nothing for this long may not.
const SLOW_AFTER: Duration = Duration::from_secs(1);
/// One that has not taken all of its answers within this time takes them slowly, perhaps on purpose.
const DRIP_AFTER: Duration = Duration::from_secs(10);
/// A client that takes nothing for this long is cut off, also when there is room.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The low bits of the word: where the connection stands. The rest is since when, in milliseconds.
const PHASE_BITS: u32 = 3;
const PHASE_MASK: u64 = (1 << PHASE_BITS) - 1;
/// No request has come.
const NEW: u64 = 0;
/// A request is under way.
const BUSY: u64 = 1;
/// Its answer has been handed over, and is not sent yet.
const RESPONDING: u64 = 2;
/// Between two requests.
const IDLE: u64 = 3;
/// Let go.
const SHED: u64 = 4;

/// Of how little use a connection is, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ShedClass {
    /// It has asked for nothing, and had the time.
    Silent,
    /// It takes no answers.
    Stuck,
    /// Between two requests.
    Idle,
    /// It takes its answers slowly.
    Slow,
    /// It has just come.
    New,
}

/// One connection's.
#[derive(Debug)]
pub struct ConnectionActivity {
    epoch: Instant,
    state: AtomicU64,
    /// Since when a write has waited and nothing was taken, plus one; 0 while none waits.
    blocked: AtomicU64,
    /// Since when answers have waited, plus one; 0 when all are sent.
    unsent: AtomicU64,
}

impl ConnectionActivity {
    pub(crate) fn new(epoch: Instant) -> Self {
        let activity = ConnectionActivity {
            epoch,
            state: AtomicU64::new(0),
            blocked: AtomicU64::new(0),
            unsent: AtomicU64::new(0),
        };
        let state = activity.now() << PHASE_BITS | NEW;
        activity.state.store(state, Ordering::Relaxed);
        activity
    }

    fn now(&self) -> u64 {
        u64::try_from(self.epoch.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// A request begins; false when the connection has been let go, and nothing may begin.
    pub fn begin_request(&self) -> bool {
        self.transition(|phase| (phase != SHED).then_some(BUSY))
    }

    /// The answer has been handed over.
    pub fn response_ready(&self) {
        self.transition(|phase| (phase == BUSY).then_some(RESPONDING));
    }

    /// Tests whether no request is being served and no response is being sent.
    pub(crate) fn is_between_requests(&self) -> bool {
        matches!(self.state.load(Ordering::Relaxed) & PHASE_MASK, NEW | IDLE)
    }

    /// All that was handed over is sent.
    pub(super) fn on_flush(&self) {
        if self.state.load(Ordering::Relaxed) & PHASE_MASK == RESPONDING {
            let now = self.now();
            let idle = |state: u64| (state & PHASE_MASK == RESPONDING).then_some(now << PHASE_BITS | IDLE);
            let _ = self.state.fetch_update(Ordering::Relaxed, Ordering::Relaxed, idle);
        }
        if self.unsent.load(Ordering::Relaxed) != 0 {
            self.unsent.store(0, Ordering::Relaxed);
            self.blocked.store(0, Ordering::Relaxed);
        }
    }

    /// The client has taken something.
    pub(super) fn on_write(&self) {
        if self.blocked.load(Ordering::Relaxed) != 0 {
            self.blocked.store(0, Ordering::Relaxed);
        }
    }

    /// The client takes nothing at the moment.
    pub(super) fn on_write_blocked(&self) {
        for since in [&self.blocked, &self.unsent] {
            if since.load(Ordering::Relaxed) == 0 {
                since.store(self.now() + 1, Ordering::Relaxed);
            }
        }
    }

    /// Whether the client has taken nothing for so long that the connection ends.
    pub fn is_write_timed_out(&self) -> bool {
        self.elapsed(&self.blocked, self.now())
            .is_some_and(|elapsed| elapsed >= WRITE_TIMEOUT)
    }

    fn elapsed(&self, since: &AtomicU64, now: u64) -> Option<Duration> {
        let since = since.load(Ordering::Relaxed).checked_sub(1)?;
        Some(Duration::from_millis(now.saturating_sub(since)))
    }

    /// Of how little use it is, and since when (milliseconds); none while a request is under way whose client takes what it is sent.
    pub(super) fn shed_rank(&self) -> Option<(ShedClass, u64)> {
        let now = self.now();
        let state = self.state.load(Ordering::Relaxed);
        let (phase, since) = (state & PHASE_MASK, state >> PHASE_BITS);
        if phase == SHED {
            return None;
        }
        if let Some(blocked) = self.elapsed(&self.blocked, now)
            && blocked >= SLOW_AFTER
        {
            let class = if blocked >= STUCK_AFTER {
                ShedClass::Stuck
            } else {
                ShedClass::Slow
            };
            return Some((class, self.blocked.load(Ordering::Relaxed)));
        }
        if self.elapsed(&self.unsent, now).is_some_and(|unsent| unsent >= DRIP_AFTER) {
            return Some((ShedClass::Slow, self.unsent.load(Ordering::Relaxed)));
        }
        match phase {
            NEW if now.saturating_sub(since) >= SILENT_AFTER.as_millis().try_into().unwrap_or(u64::MAX) => Some((ShedClass::Silent, since)),
            NEW => Some((ShedClass::New, since)),
            IDLE => Some((ShedClass::Idle, since)),
            _ => None,
        }
    }

    /// Lets the connection go, unless something has happened on it that makes it more useful than `class`, or as useful but later.
    pub(super) fn shed(&self, class: ShedClass, since: u64) -> bool {
        let state = self.state.load(Ordering::Relaxed);
        if self.shed_rank().is_none_or(|shed_rank| shed_rank > (class, since)) {
            return false;
        }
        // A client that does not read loses what is under way: it would not read the answer.
        let shed = self.state.compare_exchange(state, SHED, Ordering::Relaxed, Ordering::Relaxed);
        shed.is_ok()
    }

    fn transition(&self, next: impl Fn(u64) -> Option<u64>) -> bool {
        let update = |state: u64| next(state & PHASE_MASK);
        self.state.fetch_update(Ordering::Relaxed, Ordering::Relaxed, update).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn advance(time: Duration) {
        tokio::time::advance(time).await;
    }

    fn class(activity: &ConnectionActivity) -> Option<ShedClass> {
        activity.shed_rank().map(|(class, _)| class)
    }

    #[tokio::test(start_paused = true)]
    async fn class_follows_the_request_lifecycle() {
        let activity = ConnectionActivity::new(Instant::now());
        assert_eq!(class(&activity), Some(ShedClass::New));
        advance(SILENT_AFTER).await;
        assert_eq!(class(&activity), Some(ShedClass::Silent));
        assert!(activity.begin_request());
        assert_eq!(class(&activity), None);
        activity.on_flush();
        assert_eq!(class(&activity), None, "100 Continue is no answer");
        activity.response_ready();
        assert_eq!(class(&activity), None, "not sent yet");
        activity.on_flush();
        assert_eq!(class(&activity), Some(ShedClass::Idle));
        assert!(activity.begin_request() && class(&activity).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn non_reading_client_becomes_slow_then_stuck_then_times_out() {
        let activity = ConnectionActivity::new(Instant::now());
        assert!(activity.begin_request());
        activity.on_write_blocked();
        assert_eq!(class(&activity), None);
        advance(SLOW_AFTER).await;
        // Asked again, the socket has no room still: that is no progress.
        activity.on_write_blocked();
        assert_eq!(class(&activity), Some(ShedClass::Slow));
        advance(STUCK_AFTER - SLOW_AFTER).await;
        assert_eq!(class(&activity), Some(ShedClass::Stuck));
        activity.on_write();
        activity.on_write_blocked();
        assert_eq!(class(&activity), None);
        advance(DRIP_AFTER - STUCK_AFTER).await;
        assert_eq!(class(&activity), Some(ShedClass::Stuck));
        activity.on_write();
        assert_eq!(class(&activity), Some(ShedClass::Slow), "a little now and then");
        activity.on_write_blocked();
        advance(WRITE_TIMEOUT).await;
        assert!(activity.is_write_timed_out());
        activity.response_ready();
        activity.on_flush();
        assert_eq!(class(&activity), Some(ShedClass::Idle));
        assert!(!activity.is_write_timed_out());
    }

    #[tokio::test(start_paused = true)]
    async fn shedding_and_starting_a_request_are_mutually_exclusive() {
        let activity = ConnectionActivity::new(Instant::now());
        let (class, since) = activity.shed_rank().expect("new");
        assert!(activity.begin_request());
        assert!(!activity.shed(class, since), "a request has begun");
        activity.response_ready();
        activity.on_flush();
        assert!(!activity.shed(ShedClass::Silent, u64::MAX), "it has become more useful");
        let (class, since) = activity.shed_rank().expect("idle");
        assert!(activity.shed(class, since));
        assert!(!activity.begin_request(), "nothing begins after that");
        assert!(!activity.shed(class, since), "once");
    }
}
