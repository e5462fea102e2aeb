//! Interrupts the blocking work of backups and restores for the requests of tenants.
//!
//! A low priority limits a thread's share of a CPU. But once it runs, the kernel may let it finish a time slice of several milliseconds,
//! and a request can meet such a slice at each of its threads.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// The time of work between two pauses, and the length of a pause.
pub(super) const STEP: Duration = Duration::from_micros(250);

pub(super) struct Pacer<F> {
    is_needed: F,
    step_start: Cell<Instant>,
    /// The time that pauses may still take.
    budget: Cell<Duration>,
}

impl<F: Fn() -> bool> Pacer<F> {
    /// Creates a pacer that pauses while `is_needed` holds, for at most a tenth of the work's `timeout` in total.
    pub(super) fn new(timeout: Duration, is_needed: F) -> Self {
        Pacer {
            is_needed,
            step_start: Cell::new(Instant::now()),
            budget: Cell::new(timeout / 10),
        }
    }

    /// Call this between two records, without a lock. It may sleep.
    pub(super) fn checkpoint(&self) {
        let now = Instant::now();
        if now - self.step_start.get() < STEP {
            return;
        }
        if !self.budget.get().is_zero() && (self.is_needed)() {
            std::thread::sleep(STEP);
            self.budget.update(|budget| budget.saturating_sub(now.elapsed()));
        }
        self.step_start.set(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_only_when_needed_and_within_its_budget() {
        let is_needed = Cell::new(false);
        let checks = Cell::new(0);
        let pacer = Pacer::new(10 * STEP, || {
            checks.update(|checks| checks + 1);
            is_needed.get()
        });
        let step = || {
            std::thread::sleep(STEP);
            pacer.checkpoint();
            (checks.get(), pacer.budget.get())
        };
        assert_eq!(step(), (1, STEP));
        is_needed.set(true);
        assert_eq!([step(), step()], [(2, Duration::ZERO); 2]);
    }
}
