//! Computes the delay for a connection whose requests keep being refused (docs/internals/adr/0014).
//!
//! Each refusal adds to the connection's backlog. Time and served requests reduce it. Beyond an allowance, each further refusal in the
//! backlog doubles the delay. The first requests of a connection also count for its client address, so reconnecting gains nothing.

use std::{
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::time::Instant;

/// The delay doubles from 1 ms up to 256 ms.
const DOUBLINGS: u64 = 8;
/// Each multiple of this in the request body adds the delay once more, because the body has to be discarded.
const BODY_STEP_BYTES: u64 = 256 << 10;
/// No longer than the shortest `Retry-After`.
const MAX_DELAY: Duration = Duration::from_secs(1);
/// Addresses are hashed into a table of this size. Those that collide share a backlog, like clients behind NAT.
const ADDRESS_SLOTS: usize = 1_024;

/// The refusals that cause no delay.
#[derive(Clone, Copy, Debug)]
pub struct Allowance {
    burst: u64,
    /// Milliseconds after which one refusal leaves the backlog.
    interval_ms: u64,
}

impl Allowance {
    /// For a connection that serves one request at a time.
    pub const SEQUENTIAL: Self = Allowance {
        burst: 16,
        interval_ms: 250,
    };
    /// For a connection whose concurrent requests may all be refused before the client sees the first refusal.
    pub(crate) const MULTIPLEXED: Self = Allowance {
        burst: 128,
        interval_ms: 250,
    };
    const ADDRESS: Self = Allowance {
        burst: 256,
        interval_ms: 10,
    };
}

/// Recent refusals, stored as the time in milliseconds at which none will be left.
#[derive(Debug, Default)]
struct Backlog(AtomicU64);

impl Backlog {
    /// Adds a refusal, and returns the number of refusals beyond the allowance: at most `DOUBLINGS + 1`.
    fn add(&self, Allowance { burst, interval_ms }: Allowance, now: u64) -> u64 {
        let next = |empty_at: u64| (empty_at.max(now) + interval_ms).min(now + (burst + DOUBLINGS + 1) * interval_ms);
        let (Ok(previous) | Err(previous)) = self.0.try_update(Relaxed, Relaxed, |empty_at| Some(next(empty_at)));
        (next(previous) - now).div_ceil(interval_ms).saturating_sub(burst)
    }

    /// Removes a refusal. `add` ignores a time in the past, so served requests build up no credit.
    fn remove(&self, allowance: Allowance) {
        let _ = self
            .0
            .try_update(Relaxed, Relaxed, |empty_at| empty_at.checked_sub(allowance.interval_ms));
    }
}

/// The state that the throttles of one port share.
#[derive(Debug)]
pub(super) struct PortRefusals {
    epoch: Instant,
    hasher: RandomState,
    addresses: Box<[Backlog]>,
    delays: AtomicU64,
}

impl PortRefusals {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(PortRefusals {
            epoch: Instant::now(),
            hasher: RandomState::new(),
            addresses: std::iter::repeat_with(Backlog::default).take(ADDRESS_SLOTS).collect(),
            delays: AtomicU64::new(0),
        })
    }

    /// Returns the number of delays since startup.
    pub(super) fn delays(&self) -> u64 {
        self.delays.load(Relaxed)
    }

    pub(super) fn throttle(self: &Arc<Self>, address: IpAddr, allowance: Allowance) -> RefusalThrottle {
        RefusalThrottle {
            port: Arc::clone(self),
            address_slot: self.hasher.hash_one(address) as usize % ADDRESS_SLOTS,
            allowance,
            backlog: Backlog::default(),
            requests: AtomicU64::new(0),
        }
    }
}

/// Tracks the refusals of one connection, without a lock.
#[derive(Debug)]
pub struct RefusalThrottle {
    port: Arc<PortRefusals>,
    address_slot: usize,
    allowance: Allowance,
    backlog: Backlog,
    requests: AtomicU64,
}

impl RefusalThrottle {
    /// Creates the throttle of the only connection of a port.
    #[cfg(test)]
    pub(crate) fn isolated(allowance: Allowance) -> Self {
        PortRefusals::new().throttle(IpAddr::from([127, 0, 0, 1]), allowance)
    }

    /// Records a request that was served. It cancels one refusal.
    pub fn on_served(&self) {
        self.backlog.remove(self.allowance);
        if let Some(address) = self.count_request() {
            address.remove(Allowance::ADDRESS);
        }
    }

    /// Records the refusal of a request that declared a body of `body_bytes`. Returns the delay, if the allowance is used up.
    pub fn on_refused(&self, body_bytes: u64) -> Option<Duration> {
        let now = u64::try_from(self.port.epoch.elapsed().as_millis()).ok()?;
        let of_address = self.count_request().map_or(0, |address| address.add(Allowance::ADDRESS, now));
        let doublings = self.backlog.add(self.allowance, now).max(of_address).checked_sub(1)?;
        let weight = u32::try_from(1 + body_bytes / BODY_STEP_BYTES).unwrap_or(u32::MAX);
        let longest = Duration::from_millis(1 << doublings).saturating_mul(weight).min(MAX_DELAY);
        // Jitter of up to half, so that connections that were refused together do not return together.
        let random = self.port.hasher.hash_one(self.port.delays.fetch_add(1, Relaxed));
        Some(longest - longest / 512 * (random % 256) as u32)
    }

    /// Counts a request. Returns the backlog of the client address while the connection is within its first burst.
    fn count_request(&self) -> Option<&Backlog> {
        let is_new = self.requests.fetch_add(1, Relaxed) < self.allowance.burst;
        if is_new { self.port.addresses.get(self.address_slot) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn connect(port: &Arc<PortRefusals>, host: u8) -> RefusalThrottle {
        port.throttle(IpAddr::from([127, 0, 0, host]), Allowance::SEQUENTIAL)
    }

    fn flooded() -> RefusalThrottle {
        let throttle = RefusalThrottle::isolated(Allowance::SEQUENTIAL);
        for _ in 0..1_000 {
            throttle.on_refused(0);
        }
        throttle
    }

    #[tokio::test(start_paused = true)]
    async fn delay_starts_after_the_allowance_and_doubles_up_to_a_cap() {
        let port = PortRefusals::new();
        let throttle = connect(&port, 1);
        for _ in 0..16 {
            assert_eq!(throttle.on_refused(0), None);
        }
        for longest in [1, 2, 4, 8, 16, 32, 64, 128, 256, 256, 256].map(Duration::from_millis) {
            let delay = throttle.on_refused(0).unwrap();
            assert!((longest / 2..=longest).contains(&delay), "{delay:?} of {longest:?}");
        }
        assert_eq!(port.delays(), 11);
        let jittered: HashSet<_> = (0..100).map(|_| throttle.on_refused(0)).collect();
        assert!(jittered.len() > 10, "{jittered:?}");
        for body_bytes in [1 << 20, u64::MAX] {
            assert!((SECOND / 2..=SECOND).contains(&throttle.on_refused(body_bytes).unwrap()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn client_that_honours_retry_after_is_never_delayed() {
        let port = PortRefusals::new();
        let pool: Vec<_> = (0..64).map(|_| connect(&port, 1)).collect();
        for _ in 0..600 {
            assert!(pool.iter().all(|throttle| throttle.on_refused(1 << 20).is_none()));
            assert_eq!(connect(&port, 1).on_refused(0), None);
            sleep(SECOND).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn time_and_served_requests_end_the_delay() {
        let throttle = flooded();
        sleep(3 * SECOND).await;
        assert_eq!(throttle.on_refused(0), None);

        let throttle = flooded();
        (0..10).for_each(|_| throttle.on_served());
        for _ in 0..1_000 {
            assert_eq!(throttle.on_refused(0), None, "half of the requests are served");
            throttle.on_served();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn served_requests_build_up_no_credit() {
        let throttle = flooded();
        sleep(3_600 * SECOND).await;
        (0..1_000).for_each(|_| throttle.on_served());
        assert_eq!((0..100).take_while(|_| throttle.on_refused(0).is_none()).count(), 16);
    }

    #[tokio::test(start_paused = true)]
    async fn reconnecting_does_not_avoid_the_delay() {
        let port = PortRefusals::new();
        let established = connect(&port, 1);
        (0..16).for_each(|_| established.on_served());
        let undelayed = (0..1_000).filter(|_| connect(&port, 1).on_refused(0).is_none()).count();
        assert_eq!(undelayed, 256);
        assert!(connect(&port, 1).on_refused(0).unwrap() >= Duration::from_millis(128));

        assert_eq!(established.on_refused(0), None, "it has its own allowance");
        let mut others = (2..=255).map(|host| connect(&port, host));
        let other = others.find(|other| other.address_slot != established.address_slot).unwrap();
        assert_eq!(other.on_refused(0), None);
    }

    /// One connection sends as fast as it can against a token bucket.
    #[tokio::test(start_paused = true)]
    async fn client_above_its_rate_limit_gets_the_allowed_rate() {
        for (rate, burst) in [(5.0, 10.0), (100.0, 200.0), (100.0, 5.0), (500.0, 1_000.0)] {
            let throttle = RefusalThrottle::isolated(Allowance::SEQUENTIAL);
            let start = Instant::now();
            let mut tokens = 0.0_f64;
            let mut served = 0.0;
            let mut refused = 0.0;
            while start.elapsed() < 20 * SECOND {
                let sent = Instant::now();
                let mut delay = None;
                if tokens >= 1.0 {
                    tokens -= 1.0;
                    served += 1.0;
                    throttle.on_served();
                } else {
                    refused += 1.0;
                    delay = throttle.on_refused(0);
                }
                tokio::time::advance(delay.unwrap_or_default() + Duration::from_micros(100)).await;
                tokens = (tokens + sent.elapsed().as_secs_f64() * rate).min(burst);
            }
            assert!(served >= 0.95 * 20.0 * rate, "{served} at {rate}/s");
            assert!(refused <= served + 200.0, "{refused} refused, {served} served");
        }
    }
}
