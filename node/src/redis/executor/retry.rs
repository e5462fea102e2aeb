//! Decides the size of the next round and how it starts, from the way in which the earlier rounds ended.
//!
//! For example, the quota refuses a round of 8 units because of its third unit. The next round has 4 units, and is refused too. A round of
//! 2 commits, which doubles the size. Rounds of 4 and 2 are refused, and then the unit at fault runs alone and fails.

const MAX_UNITS: usize = 4_096;

/// The end of a round. Each number counts units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    /// It has committed while no other round was in flight.
    Committed,
    /// It has committed in the background. This must not undo the halving after the refusal of an earlier round in flight.
    CommittedInFlight,
    /// Its view cannot be used, because of a long write, a move or a change of the tenant's access.
    Outdated,
    /// It was discarded before its commit, and may run again with this many units.
    Spoiled(usize),
    /// A key has changed since the round read it.
    Conflict(usize),
    /// A key has changed, and a shorter round is unlikely to help.
    NeedsLock(usize),
    /// Its write was refused, perhaps because of a single unit.
    Refused(usize),
    /// It lacked space or capacity in the background, which another round in flight may have taken.
    Crowded(usize),
}

/// The precondition of the next round. Each variant includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Start {
    #[default]
    LatestView,
    Barrier,
    Lock,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Retry {
    /// From 1 to [`MAX_UNITS`].
    max_units: usize,
    start: Start,
}

impl Retry {
    pub(crate) fn new() -> Self {
        Retry {
            max_units: MAX_UNITS,
            start: Start::default(),
        }
    }

    pub(crate) fn record(&mut self, ended: Ended) {
        let (units, start) = match ended {
            Ended::Committed => {
                self.max_units = (2 * self.max_units).min(MAX_UNITS);
                return;
            }
            Ended::CommittedInFlight => return,
            Ended::Outdated => (self.max_units, Start::Barrier),
            Ended::Spoiled(units) => (units, Start::LatestView),
            Ended::Conflict(units) => (units.div_ceil(2), Start::Barrier),
            Ended::NeedsLock(units) => (units, Start::Lock),
            Ended::Refused(units) => (units / 2, Start::LatestView),
            // Even a round of the full size must run alone next.
            Ended::Crowded(units) => (units.min(MAX_UNITS - 1), Start::LatestView),
        };

        // Several rounds in flight may fail in a row. The strictest of their results holds.
        self.max_units = units.clamp(1, self.max_units);
        self.start = self.start.max(start);
    }

    pub(crate) fn max_units(&self) -> usize {
        self.max_units
    }

    /// Whether each round must commit before the next one runs. That lasts until successes have restored the full size.
    pub(crate) fn runs_alone(&self) -> bool {
        self.max_units < MAX_UNITS
    }

    /// Whether the next round may run while others are in flight.
    pub(crate) fn may_overlap(&self) -> bool {
        !self.runs_alone() && self.start == Start::LatestView
    }

    /// Returns whether the round that starts now needs a read barrier.
    pub(crate) fn take_barrier(&mut self) -> bool {
        std::mem::take(&mut self.start) >= Start::Barrier
    }

    /// Returns whether the round that has just ended runs again under its tenant's lock. The round after that needs a barrier, because the
    /// lock may fail, which leaves the view outdated.
    pub(crate) fn take_lock(&mut self) -> bool {
        let needs_lock = self.start == Start::Lock;
        self.start = self.start.min(Start::Barrier);
        needs_lock
    }
}

#[cfg(test)]
mod tests {
    use super::{Ended::*, *};

    #[test]
    fn ends_of_rounds_decide_the_next_round() {
        // The ends, the size of the next round, and what it needs.
        let table: &[(&[Ended], usize, &str)] = &[
            (&[], MAX_UNITS, ""),
            (&[Committed], MAX_UNITS, ""),
            (&[Outdated], MAX_UNITS, "barrier"),
            (&[Spoiled(5)], 5, "alone"),
            (&[Spoiled(0)], 1, "alone"),
            (&[Conflict(5)], 3, "alone barrier"),
            (&[Conflict(1)], 1, "alone barrier"),
            (&[NeedsLock(5)], 5, "alone lock barrier"),
            (&[Refused(5)], 2, "alone"),
            (&[Refused(5), Committed], 4, "alone"),
            (&[Refused(5), CommittedInFlight], 2, "alone"),
            (&[Refused(5), Refused(100)], 2, "alone"),
            (&[Refused(5), Outdated], 2, "alone barrier"),
            (&[Conflict(8), Refused(4), Committed], 4, "alone barrier"),
            (&[Crowded(5)], 5, "alone"),
            (&[Crowded(MAX_UNITS)], MAX_UNITS - 1, "alone"),
            (&[Crowded(MAX_UNITS), Committed], MAX_UNITS, ""),
        ];
        for (ends, max_units, needs) in table {
            let mut retry = Retry::new();
            ends.iter().for_each(|ended| retry.record(*ended));

            assert_eq!(retry.max_units(), *max_units, "{ends:?}");
            assert_eq!(retry.runs_alone(), needs.contains("alone"), "{ends:?}");
            assert_eq!(retry.may_overlap(), needs.is_empty(), "{ends:?}");
            assert_eq!([retry.take_lock(), retry.take_lock()], [needs.contains("lock"), false], "{ends:?}");
            assert_eq!(
                [retry.take_barrier(), retry.take_barrier()],
                [needs.contains("barrier"), false],
                "{ends:?}"
            );
        }
    }

    #[test]
    fn repeated_refusals_reach_one_unit() {
        for queued in 2..=MAX_UNITS {
            let mut retry = Retry::new();
            for _ in 0..queued.ilog2() {
                retry.record(Refused(queued.min(retry.max_units())));
            }
            assert_eq!(retry.max_units(), 1, "{queued} units");
        }
    }
}
