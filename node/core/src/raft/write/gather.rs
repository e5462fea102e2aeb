//! Delays a bulk entry until the writers of the previous one have sent their next writes.
//!
//! Clients that wait for each response otherwise split into two groups that take turns, and each group pays for an entry. Other clients only
//! lose time by the delay, so a delay that does not merge the groups is not repeated for a while.

use std::time::Duration;

use tokio::time::Instant;

/// A smaller entry starts no delay.
const MIN_WRITES: usize = 8;
const MAX_DELAY: Duration = Duration::from_millis(3);
/// The number of entries without a delay after a useless one.
const PAUSE_ENTRIES: u32 = 32;

#[derive(Default)]
pub(super) struct Gather {
    /// The number of queued writes that the next entry waits for, and the end of that wait.
    goal: Option<(usize, Instant)>,
    /// The goal of the entry in flight, if it was delayed.
    expected: Option<usize>,
    pause: u32,
}

impl Gather {
    /// Records that the only entry in flight has released `writes`, while `queued` others were waiting.
    pub(super) fn completed(&mut self, writes: usize, queued: usize) {
        // The writers did not return, or writes arrive regardless of the responses.
        if self.expected.take().is_some_and(|goal| 2 * writes < goal || 3 * queued > writes) {
            self.pause = PAUSE_ENTRIES;
        }
        if self.pause > 0 {
            self.pause -= 1;
        } else if writes >= MIN_WRITES {
            self.goal = Some((writes + queued, Instant::now() + MAX_DELAY));
        }
    }

    /// Returns the end of the delay, or `None` if the next entry may start.
    pub(super) fn delay(&mut self, has_queued: impl Fn(usize) -> bool) -> Option<Instant> {
        let (goal, end) = self.goal?;
        if Instant::now() < end && !has_queued(goal) {
            return Some(end);
        }
        self.goal = None;
        self.expected = Some(goal);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 100 entries are delayed. `entry` gets whether it was, and returns its writes and those queued behind it.
    async fn delays(entry: impl Fn(bool) -> (usize, usize)) -> usize {
        let mut gather = Gather::default();
        let mut delays = 0;
        for _ in 0..100 {
            let end = gather.delay(|_| false);
            if let Some(end) = end {
                delays += 1;
                tokio::time::sleep_until(end).await;
                assert_eq!(gather.delay(|_| false), None);
            }
            let (writes, queued) = entry(end.is_some());
            gather.completed(writes, queued);
        }
        delays
    }

    #[tokio::test(start_paused = true)]
    async fn only_writers_that_return_keep_the_delay() {
        assert_eq!(delays(|delayed| if delayed { (64, 0) } else { (32, 32) }).await, 99);
        assert_eq!(delays(|delayed| if delayed { (64, 32) } else { (32, 32) }).await, 3);
        assert_eq!(delays(|delayed| if delayed { (1, 0) } else { (64, 0) }).await, 3);
        assert_eq!(delays(|_| (MIN_WRITES - 1, 0)).await, 0);
    }

    #[test]
    fn delay_ends_when_all_writers_are_back() {
        let mut gather = Gather::default();
        gather.completed(40, 24);
        assert!(gather.delay(|count| count <= 63).is_some());
        assert_eq!(gather.delay(|count| count <= 64), None);
    }
}
