//! Rebuilds the log's metadata and entry table from segment headers and complete groups, and checks that they are consistent.

use super::entry::LogId;
use super::entry_table::{EntryLocation, EntryTable};
use super::record::Record;
use super::segment::{LogMeta, SegmentHeader};

/// State of the log so far. The default is an empty log.
#[derive(Default)]
pub(super) struct Replay {
    pub(super) meta: LogMeta,
    /// Number of the last complete group.
    pub(super) group: u64,
    pub(super) table: EntryTable,
    /// Highest entry index written to the current segment.
    pub(super) max_index: Option<u64>,
    /// First index according to the header of the oldest segment.
    first_index: u64,
}

impl Replay {
    /// Starts from the header of the oldest segment.
    pub(super) fn start(header: &SegmentHeader) -> Self {
        let last = header.first_index.checked_sub(1).map(|index| match header.purged {
            Some(purged) if purged.index == index => purged,
            // Placeholder: the entry was in a deleted segment, so a later purge record must cover it and supply a real id.
            _ => LogId { term: 0, leader: 0, index },
        });
        let meta = LogMeta {
            vote: header.vote,
            committed: header.committed,
            purged: header.purged,
            last,
        };
        Self {
            meta,
            group: header.group,
            first_index: header.first_index,
            ..Self::default()
        }
    }

    /// Moves to the next segment, and checks its header against the state so far.
    pub(super) fn enter_segment(&mut self, header: &SegmentHeader) -> Result<(), String> {
        self.max_index = None;
        let expected = (self.meta.vote, self.meta.purged, self.meta.next_index().unwrap_or(0));
        let found = (header.vote, header.purged, header.first_index);
        if expected != found {
            return Err(format!(
                "the header has {found:?} (vote, purged, first index), but the segments before it end with {expected:?}"
            ));
        }
        Ok(())
    }

    /// Applies one record of a complete group.
    pub(super) fn apply(&mut self, record: &Record<'_>, location: EntryLocation) -> Result<(), String> {
        let last = self.meta.last;
        match *record {
            Record::Entry { id, .. } => {
                if let Some(last) = last
                    && id.index != last.index + 1
                {
                    return Err(format!("entry {id} follows entry {last}"));
                }
                self.table.push(id.index, location);
                self.max_index = self.max_index.max(Some(id.index));
            }
            Record::Truncate(after) => {
                if after.map(|id| id.index) > last.map(|last| last.index) {
                    return Err(format!("a truncation keeps entries up to {after:?}, but the last one is {last:?}"));
                }
                self.table.truncate_from(after.map_or(0, |id| id.index + 1));
            }
            Record::Purge(upto) => self.table.purge_through(upto.index),
            Record::Vote(_) | Record::Committed(_) => {}
        }
        self.meta.apply(record);
        Ok(())
    }

    /// Checks that nothing between the purged entries and the last one is missing.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        let LogMeta { purged, last, .. } = self.meta;
        let present_from = if self.table.is_empty() {
            last.map_or(0, |last| last.index + 1)
        } else {
            self.table.first()
        };
        let needed_from = match purged {
            Some(purged) => purged.index + 1,
            None if self.first_index == 0 => present_from,
            None => 0,
        };
        if present_from > needed_from {
            return Err(format!(
                "entries {needed_from} to {} are missing: an older segment file was lost",
                present_from - 1
            ));
        }
        let is_present = |committed: &LogId| last.is_some_and(|last| committed.index <= last.index);
        self.meta.committed = self.meta.committed.filter(is_present);
        Ok(())
    }
}
