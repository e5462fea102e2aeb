//! Finds the recovery points that the primary's agent has read after a given moment, although the regions' clocks may differ.
//!
//! A listing that starts after the moment gives each timeline's newest point. The next point may have been read earlier, and uploaded
//! slowly. But the agent reads a point only when it has stored the previous one, so the second new point is fresh.
//!
//! A replicated bucket can show several old points late. So the time of a fresh point must also follow the moment. A slow clock would date
//! the moment too early, so it is dated by the fastest clock in sight: that of this process, a shard of the standby, the store or the
//! primary (docs/internals/adr/0070).

use std::{collections::BTreeMap, time::Instant};

use crate::{
    catalog::TimelineIndex,
    clock,
    repository::names::{Ending, Timeline},
};

/// The time that a point may spend in the store before it is observed. The lead of a clock is underestimated by that much.
const OBSERVATION_DELAY_MS: u64 = 2_000;

pub(super) struct FreshPoints {
    pub(super) since: Instant,
    since_ms: u64,
    /// The largest lead that any other clock has shown over that of this process.
    lead_ms: u64,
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
            lead_ms: 0,
            timelines: None,
            shards: BTreeMap::new(),
        }
    }

    /// `indexes` must come from a listing that started after [`Self::since`].
    pub(super) fn observe<'a>(&mut self, indexes: impl Iterator<Item = &'a TimelineIndex>, shard_lead_ms: u64) {
        let now_ms = clock::now_ms();
        self.lead_ms = self.lead_ms.max(shard_lead_ms);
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
                let shown_ms = newest_ms.max(point.stored_ms).saturating_add(OBSERVATION_DELAY_MS);
                self.lead_ms = self.lead_ms.max(shown_ms.saturating_sub(now_ms));
                if observed.is_new && newest_ms >= self.since_ms + self.lead_ms {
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
