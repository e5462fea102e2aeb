//! The progress of a group through its stream.

use super::{entry::oldest_id, group::Group, id::StreamId, metadata::Metadata};
use crate::collection::Collection;
use crate::keyspace::Error;

/// Derives `entries-read` and `lag`. They count trimmed entries too, so they are unknown in the same cases as in Redis 7.0.
pub(crate) struct Progress {
    pub(crate) metadata: Metadata,
    pub(crate) oldest_id: StreamId,
    length: i64,
}

impl Progress {
    pub(crate) fn load(stream: &Collection) -> Result<Progress, Error> {
        Ok(Progress {
            metadata: Metadata::load(stream)?,
            oldest_id: oldest_id(stream)?,
            length: stream.len() as i64,
        })
    }

    /// Moves a group to its next entry.
    pub(crate) fn advance(&self, group: &mut Group, id: StreamId) {
        let counted = if self.has_gap_from(id) { None } else { group.entries_read };
        group.entries_read = counted.map(|read| read.saturating_add(1)).or_else(|| self.added_up_to(id));
        group.last_id = id;
    }

    pub(crate) fn lag(&self, group: &Group) -> Option<i64> {
        let added = self.metadata.entries_added;
        if added == 0 {
            return Some(0);
        }
        let counted = if self.has_gap_from(group.last_id) {
            None
        } else {
            group.entries_read
        };
        counted
            .or_else(|| self.added_up_to(group.last_id))
            .map(|read| added.saturating_sub(read))
    }

    fn has_gap_from(&self, id: StreamId) -> bool {
        self.length > 0 && self.metadata.max_deleted_id >= id.max(self.oldest_id)
    }

    fn added_up_to(&self, id: StreamId) -> Option<i64> {
        let Metadata {
            last_id, entries_added, ..
        } = self.metadata;
        if id == last_id || (self.length == 0 && id < last_id) {
            return Some(entries_added);
        }
        (id <= self.oldest_id && !self.has_gap_from(id)).then(|| entries_added - self.length + i64::from(id == self.oldest_id))
    }
}
