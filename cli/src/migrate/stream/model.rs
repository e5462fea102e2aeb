//! The parts of a stream that are copied and compared. No command sets the idle time of a consumer, so that is left out.

use std::collections::{BTreeMap, BTreeSet};

use kvfleet_redis::stream::StreamId;

use crate::connect::redis::{Bytes, stream::Delivery};

/// XPENDING reports only an age, and XCLAIM limits a time to the target's clock.
const DELIVERY_TOLERANCE_MS: u64 = 2_000;

pub type Groups = BTreeMap<Bytes, Group>;

#[derive(Default, PartialEq)]
pub struct Stream {
    pub entries: BTreeMap<StreamId, Vec<Bytes>>,
    pub last_id: StreamId,
    pub entries_added: Reported<i64>,
    pub max_deleted_id: Reported<StreamId>,
    pub groups: Groups,
}

#[derive(Default, PartialEq)]
pub struct Group {
    pub last_id: StreamId,
    /// -1 if the server has no count.
    pub entries_read: Reported<i64>,
    pub consumers: BTreeSet<Bytes>,
    pub pending: BTreeMap<StreamId, Delivery>,
}

impl Stream {
    /// A stream that Redis 6 has saved reports no deletions. Its copy must delete the entries that are only pending.
    pub fn count_pending_deletions(&mut self) {
        let Some(first) = self.entries.keys().next() else { return };
        let pending = self.groups.values().flat_map(|group| group.pending.keys());
        let deleted = pending.filter(|id| *id > first && !self.entries.contains_key(id));
        self.max_deleted_id.0 = self.max_deleted_id.0.map(|reported| deleted.copied().fold(reported, StreamId::max));
    }
}

impl PartialEq for Delivery {
    fn eq(&self, other: &Self) -> bool {
        self.consumer == other.consumer && self.count == other.count && self.at_ms.abs_diff(other.at_ms) <= DELIVERY_TOLERANCE_MS
    }
}

/// A field that Redis 6 lacks. It is compared only if both servers report it.
#[derive(Default)]
pub struct Reported<T>(pub Option<T>);

impl<T: PartialEq> PartialEq for Reported<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.is_none() || other.0.is_none() || self.0 == other.0
    }
}
