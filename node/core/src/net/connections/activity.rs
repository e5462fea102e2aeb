//! Tracks the requests and blocked writes of one connection, and ranks it for shedding.
//!
//! The connection's task updates the state without a lock. The limiter sheds a connection with a single compare-and-swap, which a starting
//! request either wins or loses, so an idle connection that is shed has started no request.

use std::{
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::time::Instant;

use super::buffers::{BLOCKED_BYTES, InputBuffers};
use crate::state::TenantId;

/// On any network, a client sends its request head within this time of connecting.
const SILENT_AFTER: Duration = Duration::from_secs(1);
/// A client that has read nothing of its responses for this long is stuck.
const STUCK_AFTER: Duration = Duration::from_secs(5);
/// A client that has read nothing for this long is slow.
const SLOW_AFTER: Duration = Duration::from_secs(1);
/// A client that has not drained its responses within this time is slow, perhaps on purpose.
const DRIP_AFTER: Duration = Duration::from_secs(10);
/// A client that reads nothing for this long is disconnected, even if the port is not full.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The low bits of the state hold the phase. The remaining bits hold its start time in milliseconds.
const PHASE_BITS: u32 = 3;
const PHASE_MASK: u64 = (1 << PHASE_BITS) - 1;
/// No request has arrived yet.
const NEW: u64 = 0;
/// A request is in progress.
const BUSY: u64 = 1;
/// The response is ready but not fully sent.
const RESPONDING: u64 = 2;
/// Between two requests.
const IDLE: u64 = 3;
/// The connection was shed.
const SHED: u64 = 4;
/// A request has failed, and its response waits for a delay or for the rest of the request body.
const REFUSING: u64 = 5;

/// Shedding priority: earlier variants are closed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ShedClass {
    /// No request has arrived within `SILENT_AFTER`.
    Silent,
    /// The client does not read its responses.
    Stuck,
    /// Between two requests.
    Idle,
    /// The client reads its responses slowly, or waits for a refusal.
    Slow,
    /// The client has just connected.
    New,
}

/// The request and write state of one connection.
#[derive(Debug)]
pub struct ConnectionActivity {
    epoch: Instant,
    state: AtomicU64,
    /// The time since which a write has made no progress, plus one; 0 if no write is blocked.
    blocked: AtomicU64,
    /// The time since which response data has been pending, plus one; 0 if all is sent.
    unsent: AtomicU64,
    /// The time since which an HTTP/2 stream has waited for the client to read, plus one; 0 if none waits.
    stalled: AtomicU64,
    /// The tenant of the first authenticated request.
    tenant: OnceLock<TenantId>,
    client: OnceLock<SocketAddr>,
    pub(crate) input: InputBuffers,
    /// The connection to another member that serves this one.
    upstream: OnceLock<Arc<ConnectionActivity>>,
}

impl ConnectionActivity {
    pub(crate) fn new(epoch: Instant) -> Self {
        let activity = ConnectionActivity {
            epoch,
            state: AtomicU64::new(0),
            blocked: AtomicU64::new(0),
            unsent: AtomicU64::new(0),
            stalled: AtomicU64::new(0),
            tenant: OnceLock::new(),
            client: OnceLock::new(),
            input: InputBuffers::default(),
            upstream: OnceLock::new(),
        };
        let state = activity.now() << PHASE_BITS | NEW;
        activity.state.store(state, Ordering::Relaxed);
        activity
    }

    fn now(&self) -> u64 {
        u64::try_from(self.epoch.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub fn set_tenant(&self, tenant: TenantId) {
        self.tenant.get_or_init(|| tenant);
    }

    pub(crate) fn tenant(&self) -> Option<TenantId> {
        self.tenant.get().copied()
    }

    pub(super) fn set_client(&self, address: SocketAddr) {
        self.client
            .get_or_init(|| SocketAddr::new(address.ip().to_canonical(), address.port()));
    }

    /// Returns the address of the other end.
    pub(crate) fn client(&self) -> Option<SocketAddr> {
        self.client.get().copied()
    }

    /// Counts the buffers of `upstream` as this connection's.
    pub fn set_upstream(&self, upstream: &Arc<ConnectionActivity>) {
        self.upstream.get_or_init(|| Arc::clone(upstream));
    }

    /// Estimates the memory that no share of the tenant covers.
    pub(super) fn buffered_bytes(&self) -> u64 {
        let unread = match self.state.load(Ordering::Relaxed) & PHASE_MASK {
            SHED => return 0,
            IDLE => 0,
            _ => self.input.in_kernel(),
        };
        let unsent = BLOCKED_BYTES * u64::from(self.unsent.load(Ordering::Relaxed) != 0);
        unread + unsent + self.input.in_process() + self.upstream.get().map_or(0, |upstream| upstream.buffered_bytes())
    }

    /// Marks the connection as shed, even during a request.
    pub(super) fn force_shed(&self) {
        self.state.store(SHED, Ordering::Relaxed);
    }

    /// Marks the start of a request. Returns false if the connection was shed, in which case the request must not run.
    pub fn begin_request(&self) -> bool {
        self.transition(|phase| (phase != SHED).then_some(BUSY))
    }

    /// Records that the response was passed to the connection.
    pub fn response_ready(&self) {
        self.transition(|phase| matches!(phase, BUSY | REFUSING).then_some(RESPONDING));
    }

    /// Records that only refusals are left to send, and that they have to wait. They need no token, so they must not prevent shedding.
    pub fn refusal_waits(&self) {
        let refusing = self.now() << PHASE_BITS | REFUSING;
        self.transition(|phase| (phase == BUSY).then_some(refusing));
    }

    /// Records that the last of the concurrent requests of an HTTP/2 connection has ended. The caller counts them.
    pub(crate) fn all_responses_sent(&self) {
        let idle = self.now() << PHASE_BITS | IDLE;
        self.transition(|phase| matches!(phase, BUSY | REFUSING).then_some(idle));
        self.set_stalled(None);
    }

    /// Records for how long flow control has stalled a stream, which ranks the connection like a blocked write.
    pub(crate) fn set_stalled(&self, duration: Option<Duration>) {
        let since = |duration: Duration| self.now().saturating_sub(duration.as_millis().try_into().unwrap_or(u64::MAX)) + 1;
        self.stalled.store(duration.map_or(0, since), Ordering::Relaxed);
    }

    /// Tests whether no request is being served and no response is being sent.
    pub(crate) fn is_between_requests(&self) -> bool {
        matches!(self.state.load(Ordering::Relaxed) & PHASE_MASK, NEW | IDLE)
    }

    /// Records that all buffered output was sent.
    pub(super) fn on_flush(&self) {
        if self.state.load(Ordering::Relaxed) & PHASE_MASK == RESPONDING {
            let now = self.now();
            let idle = |state: u64| (state & PHASE_MASK == RESPONDING).then_some(now << PHASE_BITS | IDLE);
            let _ = self.state.try_update(Ordering::Relaxed, Ordering::Relaxed, idle);
        }
        if self.unsent.load(Ordering::Relaxed) != 0 {
            self.unsent.store(0, Ordering::Relaxed);
            self.blocked.store(0, Ordering::Relaxed);
        }
    }

    /// Records that a write made progress.
    pub(super) fn on_write(&self) {
        if self.blocked.load(Ordering::Relaxed) != 0 {
            self.blocked.store(0, Ordering::Relaxed);
        }
    }

    /// Records that a write would block.
    pub(super) fn on_write_blocked(&self) {
        for since in [&self.blocked, &self.unsent] {
            if since.load(Ordering::Relaxed) == 0 {
                since.store(self.now() + 1, Ordering::Relaxed);
            }
        }
    }

    /// Checks whether the client has read nothing for `WRITE_TIMEOUT`, so that the connection must be closed.
    pub fn is_write_timed_out(&self) -> bool {
        self.elapsed(&self.blocked, self.now())
            .is_some_and(|elapsed| elapsed >= WRITE_TIMEOUT)
    }

    fn elapsed(&self, since: &AtomicU64, now: u64) -> Option<Duration> {
        let since = since.load(Ordering::Relaxed).checked_sub(1)?;
        Some(Duration::from_millis(now.saturating_sub(since)))
    }

    /// Returns the connection's class and the time (milliseconds) since which it applies. Returns `None` while a request is in progress and
    /// the client keeps reading.
    pub(super) fn shed_rank(&self) -> Option<(ShedClass, u64)> {
        let now = self.now();
        let state = self.state.load(Ordering::Relaxed);
        let phase = state & PHASE_MASK;
        let since = state >> PHASE_BITS;
        if phase == SHED {
            return None;
        }
        let waiting = std::cmp::max_by_key(&self.blocked, &self.stalled, |since| self.elapsed(since, now));
        if let Some(blocked) = self.elapsed(waiting, now)
            && blocked >= SLOW_AFTER
        {
            let class = if blocked >= STUCK_AFTER {
                ShedClass::Stuck
            } else {
                ShedClass::Slow
            };
            return Some((class, waiting.load(Ordering::Relaxed)));
        }
        if self.elapsed(&self.unsent, now).is_some_and(|unsent| unsent >= DRIP_AFTER) {
            return Some((ShedClass::Slow, self.unsent.load(Ordering::Relaxed)));
        }
        match phase {
            NEW if now.saturating_sub(since) >= SILENT_AFTER.as_millis().try_into().unwrap_or(u64::MAX) => Some((ShedClass::Silent, since)),
            NEW => Some((ShedClass::New, since)),
            IDLE => Some((ShedClass::Idle, since)),
            REFUSING => Some((ShedClass::Slow, since)),
            _ => None,
        }
    }

    /// Marks the connection as shed, unless its rank has since risen above `(class, since)`.
    pub(super) fn shed(&self, class: ShedClass, since: u64) -> bool {
        let state = self.state.load(Ordering::Relaxed);
        if self.shed_rank().is_none_or(|shed_rank| shed_rank > (class, since)) {
            return false;
        }
        // This may abort a request in progress, but only one that has failed, or whose client would not read the response.
        let shed = self.state.compare_exchange(state, SHED, Ordering::Relaxed, Ordering::Relaxed);
        shed.is_ok()
    }

    fn transition(&self, next: impl Fn(u64) -> Option<u64>) -> bool {
        let update = |state: u64| next(state & PHASE_MASK);
        self.state.try_update(Ordering::Relaxed, Ordering::Relaxed, update).is_ok()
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
        assert_eq!(class(&activity), None, "100 Continue is not the response");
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
        // The socket is still full on the next attempt, which is not progress.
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
        assert_eq!(class(&activity), Some(ShedClass::Slow), "the client reads only a trickle");
        activity.on_write_blocked();
        advance(WRITE_TIMEOUT).await;
        assert!(activity.is_write_timed_out());
        activity.response_ready();
        activity.on_flush();
        assert_eq!(class(&activity), Some(ShedClass::Idle));
        assert!(!activity.is_write_timed_out());
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_stream_ranks_like_a_blocked_write() {
        let activity = ConnectionActivity::new(Instant::now());
        assert!(activity.begin_request());
        advance(STUCK_AFTER).await;
        activity.set_stalled(Some(STUCK_AFTER));
        activity.on_flush();
        assert_eq!(class(&activity), Some(ShedClass::Stuck));
        activity.all_responses_sent();
        assert_eq!(class(&activity), Some(ShedClass::Idle));
    }

    #[tokio::test(start_paused = true)]
    async fn shedding_and_starting_a_request_are_mutually_exclusive() {
        let activity = ConnectionActivity::new(Instant::now());
        let (class, since) = activity.shed_rank().expect("new");
        assert!(activity.begin_request());
        assert!(!activity.shed(class, since), "a request has started");
        activity.response_ready();
        activity.on_flush();
        assert!(!activity.shed(ShedClass::Silent, u64::MAX), "its rank has risen");
        let (class, since) = activity.shed_rank().expect("idle");
        assert!(activity.shed(class, since));
        assert!(!activity.begin_request(), "no request starts on a shed connection");
        assert!(!activity.shed(class, since), "a connection is shed only once");
    }
}
