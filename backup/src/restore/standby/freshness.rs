//! Finds the recovery points that the primary's agent has read after a given moment, although the regions' clocks may differ.
//!
//! A listing that starts after the moment gives each timeline's newest point. The next point may have been read earlier, and uploaded
//! slowly. But the agent reads a point only when it has stored the previous one, so the second new point is fresh.
//!
//! A replicated bucket can show several old points late. So the time of a fresh point must also follow the moment.

use std::{collections::BTreeMap, time::Instant};

use crate::{
    catalog::TimelineIndex,
    clock,
    repository::names::{Ending, Timeline},
};

pub(super) struct FreshPoints {
    pub(super) since: Instant,
    since_ms: u64,
    /// `None` until the first listing.
    timelines: Option<BTreeMap<Timeline, Observed>>,
    /// The time of each shard's first fresh point.
    shards: BTreeMap<u32, u64>,
}

#[derive(Default)]
struct Observed {
    newest_ms: u64,
    /// Whether the first listing lacked that point.
    is_new: bool,
}

impl FreshPoints {
    pub(super) fn from_now() -> Self {
        FreshPoints {
            since: Instant::now(),
            since_ms: clock::now_ms(),
            timelines: None,
            shards: BTreeMap::new(),
        }
    }

    /// `indexes` must come from a listing that started after [`Self::since`].
    pub(super) fn observe<'a>(&mut self, indexes: impl Iterator<Item = &'a TimelineIndex>) {
        let is_new = self.timelines.is_some();
        let timelines = self.timelines.get_or_insert_default();
        for index in indexes {
            let observed = timelines.entry(index.timeline.clone()).or_default();
            // Another task of the agent stores the points with fingerprints, so their order proves nothing.
            for point in index.points().filter(|point| point.ending == Ending::Point) {
                let newest_ms = point.id.read_at_ms;
                if newest_ms <= observed.newest_ms {
                    continue;
                }
                if observed.is_new && newest_ms >= self.since_ms {
                    self.shards.entry(index.timeline.shard).or_insert(newest_ms);
                }
                *observed = Observed { newest_ms, is_new };
            }
        }
    }

    /// Returns the time from which a shard's points are fresh, if it has one.
    pub(super) fn first_ms(&self, shard: u32) -> Option<u64> {
        self.shards.get(&shard).copied()
    }
}
