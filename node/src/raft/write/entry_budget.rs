//! Limits the work in one log entry while tenants compete, because a light tenant's request waits for the entry that is in flight.
//!
//! Only one entry is then in flight. With slow disks or distant members, entries of a millisecond would leave the shard mostly idle and
//! gain little. So the budget follows the latency of a small entry, which is what every write costs anyway.

use std::time::Duration;

/// The smallest budget. Entries within it measure the latency.
const MIN_BUDGET: Duration = Duration::from_millis(1);
const MAX_BUDGET: Duration = Duration::from_millis(20);
/// After this many larger entries, one gets the smallest budget, to measure the latency again.
const PROBE_INTERVAL: u32 = 16;

pub(super) struct EntryBudget {
    /// The lowest recent latency of a small entry.
    latency: Duration,
    entries_since_probe: u32,
}

impl Default for EntryBudget {
    fn default() -> Self {
        EntryBudget {
            latency: MIN_BUDGET,
            entries_since_probe: 0,
        }
    }
}

impl EntryBudget {
    /// Returns the estimated cost that the next entry may have.
    pub(super) fn next(&self) -> Duration {
        if self.entries_since_probe >= PROBE_INTERVAL {
            return MIN_BUDGET;
        }
        (self.latency / 2).clamp(MIN_BUDGET, MAX_BUDGET)
    }

    /// Records the time from the proposal of an entry to its result.
    pub(super) fn record(&mut self, cost: Duration, latency: Duration) {
        if cost > MIN_BUDGET {
            self.entries_since_probe = self.entries_since_probe.saturating_add(1);
            return;
        }
        self.entries_since_probe = 0;
        // Rise slowly, so that one pause of the disk has little effect.
        self.latency = latency.min(self.latency + self.latency / 4).max(MIN_BUDGET);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs full entries that take `base` plus three times their cost. Returns the largest of the last budgets.
    fn settle(budget: &mut EntryBudget, base: Duration) -> Duration {
        let run = |_| {
            let cost = budget.next();
            budget.record(cost, base + 3 * cost);
            cost
        };
        (0..1_000).map(run).skip(900).max().unwrap()
    }

    #[test]
    fn budget_follows_the_latency_of_a_small_entry_not_of_its_own_entries() {
        let (mut budget, millis) = (EntryBudget::default(), Duration::from_millis);
        assert_eq!(settle(&mut budget, millis(9)), millis(6));
        assert_eq!(settle(&mut budget, millis(1)), millis(2));
        assert_eq!(settle(&mut budget, millis(500)), MAX_BUDGET);
    }
}
