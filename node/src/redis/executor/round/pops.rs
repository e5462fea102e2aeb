//! Keeps blocking pops out of another unit's write, if that write takes several log entries.
//!
//! Such a write can take longer than a client waits, and an element that it has assigned to a departed client is lost. So the pops run in
//! a later round, which sees whether their clients still wait.

use crate::redis::executor::backlog::UnitId;

/// The positions of a round's units, counted from 0.
#[derive(Default)]
pub(crate) struct PopOrder {
    /// The first blocking pop that has got an outcome.
    first_pop: Option<(usize, UnitId)>,
    /// The last unit of the queue. A round ends after a large unit, so only this one can be large.
    last_command: usize,
}

impl PopOrder {
    pub(super) fn record_command(&mut self, position: usize) {
        self.last_command = position;
    }

    pub(super) fn record_pop(&mut self, position: usize, id: UnitId) {
        self.first_pop.get_or_insert((position, id));
    }

    pub(crate) fn first_pop(&self) -> Option<UnitId> {
        self.first_pop.map(|(_, id)| id)
    }

    /// Returns the length of a shorter round that separates the pops from the last command. Returns `None` if the round has no pop, or
    /// no other unit.
    ///
    /// `EVAL, BRPOP` ends before the pop. `BRPOP, SET, EVAL` ends before the script.
    pub(super) fn separate(&self, units: usize) -> Option<usize> {
        let (first_pop, _) = self.first_pop?;
        (units > 1).then(|| first_pop.max(self.last_command).clamp(1, units - 1))
    }
}
