//! Decides how much heavy writers and background work must yield, from the time that light tenants have waited (docs/internals/adr/0015).

use std::time::Duration;

use tokio::time::Instant;

/// At level `n`, heavy work runs in slices of `1 / n` of the usual size, and pauses for `n` times its cost.
pub const MAX_LEVEL: u32 = 16;
/// The level rises while light requests together wait for more than one in this many parts of the time.
const WAIT_DIVISOR: u32 = 10;
/// Without waiting requests, the level falls by one in this time.
const LEVEL_INTERVAL: Duration = Duration::from_millis(125);
/// Heavy work may always cost this many times as much as light writes. Below that, light tenants mostly wait for each other.
const MIN_HEAVY_FACTOR: u32 = 4;
/// Light writes beyond that ratio earn a credit, which covers a later burst of small heavy writes. This is its limit.
const MAX_CREDIT: Duration = Duration::from_millis(20);
/// The credit loses one in this many parts of the time. That is more than two light writers can earn.
const CREDIT_DIVISOR: u32 = 10;
/// The credit covers no write above this cost, which is half a slice.
const MAX_COVERED_COST: Duration = Duration::from_millis(5);
/// Pauses and amounts of work below this are ignored. It is the resolution of timers.
pub const NEGLIGIBLE: Duration = Duration::from_millis(1);

/// The step of a request whose latency is measured.
#[derive(Clone, Copy)]
pub enum Wait {
    ReadBarrier,
    Commit,
}

pub(super) struct Throttle {
    /// The time at which the recorded waits are forgotten.
    clear_at: Instant,
    /// The lowest recent latencies, which the network and the disks cause.
    read_floor: Duration,
    commit_floor: Duration,
    /// The cost of recent heavy work beyond [`MIN_HEAVY_FACTOR`].
    heavy_lead: Duration,
    /// The time at which the credit of light writes runs out.
    credit_until: Instant,
    /// Replaces the level, which falls with time.
    #[cfg(test)]
    pub(super) fixed_level: Option<u32>,
}

impl Throttle {
    pub(super) fn new() -> Self {
        Throttle {
            clear_at: Instant::now(),
            read_floor: Duration::ZERO,
            commit_floor: Duration::ZERO,
            heavy_lead: Duration::ZERO,
            credit_until: Instant::now(),
            #[cfg(test)]
            fixed_level: None,
        }
    }

    pub(super) fn record_wait(&mut self, wait: Wait, latency: Duration) {
        let floor = match wait {
            Wait::ReadBarrier => &mut self.read_floor,
            Wait::Commit => &mut self.commit_floor,
        };
        // The floor falls at once, and rises over hundreds of requests.
        *floor = latency.min((*floor * 255 + latency) / 256);
        // On an idle shard too, a request may wait for the flush or the round trip in progress before its own.
        let delay = latency.saturating_sub(2 * *floor);
        let now = Instant::now();
        // A single request, such as one that meets a stalled disk, throttles nobody.
        let added = (delay * WAIT_DIVISOR).min(LEVEL_INTERVAL);
        self.clear_at = (self.clear_at.max(now) + added).min(now + (MAX_LEVEL + 2) * LEVEL_INTERVAL);
    }

    pub(super) fn add_heavy_work(&mut self, cost: Duration) {
        let credit = self.credit_until.saturating_duration_since(Instant::now()) / CREDIT_DIVISOR;
        if cost <= credit.min(MAX_COVERED_COST) {
            self.credit_until -= cost * CREDIT_DIVISOR;
            return;
        }
        self.heavy_lead = (self.heavy_lead + cost).min(LEVEL_INTERVAL);
    }

    pub(super) fn add_light_work(&mut self, cost: Duration) {
        let allowance = MIN_HEAVY_FACTOR * cost;
        let earned = allowance.saturating_sub(self.heavy_lead);
        self.heavy_lead = self.heavy_lead.saturating_sub(allowance);

        let now = Instant::now();
        self.credit_until = (self.credit_until.max(now) + earned * CREDIT_DIVISOR).min(now + MAX_CREDIT * CREDIT_DIVISOR);
    }

    pub(super) fn is_mostly_heavy(&self) -> bool {
        self.heavy_lead > NEGLIGIBLE
    }

    pub(super) fn level(&self) -> u32 {
        #[cfg(test)]
        if let Some(level) = self.fixed_level {
            return level;
        }
        let intervals = self
            .clear_at
            .saturating_duration_since(Instant::now())
            .div_duration_f32(LEVEL_INTERVAL);
        if self.is_mostly_heavy() {
            (intervals as u32).saturating_sub(1).min(MAX_LEVEL)
        } else {
            0
        }
    }

    pub(super) fn set_level(&mut self, level: u32) {
        self.clear_at = Instant::now() + (level.min(MAX_LEVEL) + 2) * LEVEL_INTERVAL - NEGLIGIBLE;
        self.heavy_lead = LEVEL_INTERVAL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_many_light_writers_outweigh_a_burst_of_small_writes() {
        let put = Duration::from_micros(20);
        for (case, light_per_second, heavy_writes, heavy_cost, expected) in [
            ("a burst beside many light writers", 5_000, 500, put, false),
            ("a long burst", 5_000, 2_000, put, true),
            ("a large write", 5_000, 1, 500 * put, true),
            ("a burst beside two light writers", 1_000, 60, put, true),
        ] {
            let mut throttle = Throttle::new();
            for _ in 0..100 {
                (0..light_per_second / 100).for_each(|_| throttle.add_light_work(put));
                tokio::time::advance(Duration::from_millis(10)).await;
            }
            (0..heavy_writes).for_each(|_| throttle.add_heavy_work(heavy_cost));
            assert_eq!(throttle.is_mostly_heavy(), expected, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn level_follows_the_waits_that_heavy_work_causes() {
        for (case, interval_ms, latencies_ms, light_per_heavy, expected) in [
            ("a rare request that stalls", 1_000, [1, 900], 0, 0),
            ("frequent requests without a wait", 5, [1, 2], 0, 0),
            ("a slow disk", 5, [20, 40], 0, 0),
            ("some requests with a short wait", 50, [1, 10], 0, 0),
            ("frequent requests with a short wait", 5, [1, 10], 0, MAX_LEVEL),
            ("light tenants that wait for each other", 5, [1, 10], 1, 0),
        ] {
            let mut throttle = Throttle::new();
            for latency_ms in latencies_ms.repeat(1_000) {
                tokio::time::advance(Duration::from_millis(interval_ms)).await;
                throttle.add_heavy_work(NEGLIGIBLE);
                throttle.add_light_work(light_per_heavy * NEGLIGIBLE);
                throttle.record_wait(Wait::Commit, Duration::from_millis(latency_ms));
            }
            assert_eq!(throttle.level(), expected, "{case}");
            tokio::time::advance((MAX_LEVEL + 1) * LEVEL_INTERVAL).await;
            assert_eq!(throttle.level(), 0, "after {case}");
        }
    }
}
