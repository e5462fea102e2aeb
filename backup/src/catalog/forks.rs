//! Detects timelines of one shard that hold different histories: a copy of a cluster's volumes has the same cluster id.

use std::ops::RangeInclusive;

use super::index::{Increment, TimelineIndex};
use crate::repository::Note;

/// The members' estimates of the shard's time differ, and a read takes time.
const TOLERANCE_MS: u64 = 5_000;

/// Returns the periods in which points lack a change that another point has. Within one history, positions only grow.
fn contradictions<'a>(points: impl Iterator<Item = &'a Increment>) -> Vec<RangeInclusive<u64>> {
    let mut points: Vec<_> = points.map(|point| (point.id.to, point.id.read_at_ms)).collect();
    points.sort();
    let mut times = Vec::new();
    let mut entry_ms = 0;
    let mut read_ms = 0_u64;
    for (position, read_at_ms) in points {
        if position.time_ms < entry_ms || read_at_ms.saturating_add(TOLERANCE_MS) < read_ms {
            times.push(read_ms.min(read_at_ms)..=read_ms.max(read_at_ms));
        }
        entry_ms = entry_ms.max(position.time_ms);
        read_ms = read_ms.max(read_at_ms);
    }
    times
}

impl TimelineIndex {
    /// Returns the periods in which a second cluster wrote to this timeline, ordered by their ends.
    pub fn conflicts(&self) -> Vec<RangeInclusive<u64>> {
        contradictions(self.points())
    }

    /// Whether it is a timeline of the same shard that started after the last recovery point of `earlier`.
    pub(super) fn starts_after(&self, earlier: &TimelineIndex) -> bool {
        self.timeline.shard == earlier.timeline.shard && earlier.last_point_ms(None) <= Some(self.timeline.started_ms)
    }

    /// Whether `next` continues the same history, for example under another writer.
    pub fn is_taken_over_by(&self, next: &TimelineIndex) -> bool {
        next.starts_after(self) && !next.has_diverged_from(self)
    }

    pub fn has_diverged_from(&self, other: &TimelineIndex) -> bool {
        let own = &self.timeline;
        let others = &other.timeline;
        let are_rivals = own.shard == others.shard && own != others;
        are_rivals
            && (self.names_as_diverged(other)
                || other.names_as_diverged(self)
                || !contradictions(self.points().chain(other.points())).is_empty())
    }

    pub fn names_as_diverged(&self, other: &TimelineIndex) -> bool {
        let directory = other.timeline.directory();
        self.notes
            .iter()
            .any(|note| matches!(note, Note::Diverged { from, .. } if *from == directory))
    }
}
