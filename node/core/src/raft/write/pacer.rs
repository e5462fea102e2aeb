//! Sizes and spaces the entries of heavy writers while tenants compete (docs/internals/adr/0015).

use std::time::Duration;

use tokio::time::Instant;

use super::prepared::SLICE_COST;

/// With slow disks or distant members, small entries would leave the shard idle and gain little. So an entry may cost this fraction of the
/// latency that every write has anyway.
const LATENCY_DIVISOR: u32 = 12;
const MAX_SLICE: Duration = Duration::from_millis(10);
/// An entry counts for at most this multiple of its estimated cost. Beyond that it was waiting, not working.
const MAX_COST_FACTOR: u32 = 8;
/// An entry that costs more than this many slices is one write that could not be divided.
const OVERSIZED_SLICES: u32 = 3;
/// The resolution of timers. Shorter pauses add up until they reach it.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Pacer {
    /// The lowest recent latency of an entry.
    latency: Duration,
    owed: Duration,
    paused_until: Option<Instant>,
}

/// An applied entry.
#[derive(Clone, Copy)]
pub(super) struct EntryTiming {
    pub(super) cost: Duration,
    /// The time from the proposal to the result.
    pub(super) latency: Duration,
}

impl Pacer {
    /// The estimated cost that an entry may have.
    pub(super) fn slice(&self) -> Duration {
        (self.latency / LATENCY_DIVISOR).clamp(SLICE_COST, MAX_SLICE)
    }

    /// Whether the entry was much larger than a slice.
    pub(super) fn is_oversized(&self, entry: EntryTiming) -> bool {
        entry.cost > OVERSIZED_SLICES * self.slice()
    }

    pub(super) fn record(&mut self, entry: EntryTiming) {
        // Rise slowly, so that one pause of the disk has little effect.
        self.latency = entry.latency.min(SLICE_COST.max(self.latency + self.latency / 4));
    }

    /// Pauses the heavy writers for `factor` times as long as their entry took.
    pub(super) fn pause_after(&mut self, entry: EntryTiming, factor: u32) {
        self.owed += entry.latency.min(entry.cost * MAX_COST_FACTOR) * factor;
        if self.owed >= MIN_PAUSE {
            self.paused_until = Some(Instant::now() + std::mem::take(&mut self.owed).min(MAX_PAUSE));
        }
    }

    /// The end of the current pause, if there is one.
    pub(super) fn paused_until(&mut self) -> Option<Instant> {
        self.paused_until.take_if(|until| *until <= Instant::now());
        self.paused_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn slice_grows_only_with_the_latency_that_every_entry_has() {
        let mut pacer = Pacer::default();
        let mut settle = |base: Duration| {
            for _ in 0..100 {
                let cost = pacer.slice();
                let latency = base + 4 * cost;
                pacer.record(EntryTiming { cost, latency });
            }
            pacer.slice()
        };
        assert_eq!(settle(500 * MS), MAX_SLICE);
        assert_eq!(settle(24 * MS), 3 * MS);
        assert_eq!(settle(2 * MS), SLICE_COST);
    }

    #[tokio::test(start_paused = true)]
    async fn pause_follows_the_work_of_an_entry() {
        let mut pacer = Pacer::default();
        for (cost, latency, expected) in [
            (MS, 3 * MS, Some(3 * MS)),
            (MS, 900 * MS, Some(8 * MS)),
            (80 * MS, 900 * MS, Some(MAX_PAUSE)),
            (MS, MS / 2, None),
            (MS, MS / 2, Some(MS)),
        ] {
            pacer.pause_after(EntryTiming { cost, latency }, 1);
            assert_eq!(pacer.paused_until().map(|until| until - Instant::now()), expected);
            tokio::time::advance(MAX_PAUSE).await;
        }
    }
}
