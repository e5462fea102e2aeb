//! A sparse record of when revisions were allocated. It outlasts the cached changes and the segment files, and reveals a position that
//! belongs to another history with the same revisions.

use std::collections::VecDeque;

use super::footer::Position;
use crate::state::ChangeBatch;

/// Minimum time between two samples. The first batch after a longer pause, such as a rebuild, is therefore always sampled.
const SAMPLE_INTERVAL_MS: u64 = 1_000;
/// 1 MiB, which covers at least 18 hours.
const MAX_SAMPLES: usize = 1 << 16;

/// Samples in ascending order. Each states that its revision was not allocated before its time, and the previous revision
/// not after it.
pub(super) struct Timeline(VecDeque<Position>);

impl Timeline {
    pub(super) fn new(start: Position) -> Self {
        Timeline(VecDeque::from([next_revision(start)]))
    }

    pub(super) fn record(&mut self, batch: &ChangeBatch) {
        let first_change = batch.changes.first().map(|change| Position {
            revision: change.revision,
            time_ms: change.time_ms,
        });
        let sample = first_change.unwrap_or(next_revision(Position {
            revision: batch.after,
            time_ms: batch.time_ms,
        }));
        if self
            .0
            .back()
            .is_some_and(|last| sample.time_ms.saturating_sub(last.time_ms) < SAMPLE_INTERVAL_MS)
        {
            return;
        }
        if self.0.len() == MAX_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(sample);
    }

    /// Returns the revision after which the samples start.
    pub(super) fn start(&self) -> u64 {
        self.0.front().map_or(u64::MAX, |first| first.revision.saturating_sub(1))
    }

    /// Whether a sampled revision up to that of `position` is later than its time.
    pub(super) fn contradicts(&self, position: Position) -> bool {
        let next = self.0.partition_point(|sample| sample.revision <= position.revision);
        self.0
            .range(..next)
            .next_back()
            .is_some_and(|sample| sample.time_ms > position.time_ms)
    }

    /// Whether a revision after that of `view` is known to be earlier than its time.
    pub(super) fn overtakes(&self, view: Position) -> bool {
        let next = self.0.partition_point(|sample| sample.revision.saturating_sub(1) <= view.revision);
        self.0.get(next).is_some_and(|sample| sample.time_ms < view.time_ms)
    }
}

/// Converts the end of a batch into a sample. Its time says nothing about its own revision: entries that take no revision advance the clock
/// too, and each member batches entries differently.
pub(super) fn next_revision(end: Position) -> Position {
    Position {
        revision: end.revision.saturating_add(1),
        time_ms: end.time_ms,
    }
}
