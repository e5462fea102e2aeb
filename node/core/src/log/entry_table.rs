//! In-memory table from entry index to location on disk. Running byte totals give the size of any suffix of the log.
//!
//! The table takes 32 bytes per entry. Log compaction in `raft` bounds the number of entries.

use std::collections::VecDeque;

/// Location of an entry's record on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryLocation {
    /// The segment's sequence number; 0 while the entry is only queued.
    pub(super) segment: u64,
    /// Byte offset in the segment file.
    pub(super) offset: u32,
    /// Size of the whole record in bytes. Already set while the entry is queued.
    pub(super) length: u32,
    /// Number of truncations queued before the entry. Distinguishes it from a truncated entry with the same index whose write completes
    /// late.
    pub(super) epoch: u64,
}

impl EntryLocation {
    pub(super) fn queued(epoch: u64, length: u32) -> Self {
        Self {
            segment: 0,
            offset: 0,
            length,
            epoch,
        }
    }

    /// Returns `None` if the offset or the length exceeds the maximum segment size.
    pub(super) fn new(segment: u64, offset: u64, length: usize, epoch: u64) -> Option<Self> {
        Some(Self {
            segment,
            offset: u32::try_from(offset).ok()?,
            length: u32::try_from(length).ok()?,
            epoch,
        })
    }

    /// End offset of the record.
    pub(super) fn end(&self) -> u64 {
        u64::from(self.offset) + u64::from(self.length)
    }

    pub(super) fn is_written(&self) -> bool {
        self.segment != 0
    }
}

/// Size of a range of entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogSize {
    pub entries: u64,
    /// Size of their records. The files are larger, because segments are deleted only as a whole.
    pub bytes: u64,
}

/// The table never shrinks below this number of rows: it would save too little memory.
const MIN_CAPACITY: usize = 16 << 10;

#[derive(Debug, Clone, Copy)]
struct Row {
    location: EntryLocation,
    /// Running total of bytes up to and including this entry, from an arbitrary origin.
    total_bytes: u64,
}

/// Locations of a contiguous range of entries.
#[derive(Debug, Default)]
pub(super) struct EntryTable {
    base: u64,
    rows: VecDeque<Row>,
}

impl EntryTable {
    /// Index of the first entry.
    pub(super) fn first(&self) -> u64 {
        self.base
    }

    /// Index after the last entry.
    pub(super) fn end(&self) -> u64 {
        self.base + self.rows.len() as u64
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Appends an entry. `index` must follow the last one, unless the table is empty.
    pub(super) fn push(&mut self, index: u64, location: EntryLocation) {
        if self.rows.is_empty() {
            self.base = index;
        }
        let before = self.rows.back().map_or(0, |last| last.total_bytes);
        let total_bytes = before + u64::from(location.length);
        self.rows.push_back(Row { location, total_bytes });
    }

    pub(super) fn get(&self, index: u64) -> Option<&EntryLocation> {
        Some(&self.row(index)?.location)
    }

    fn row(&self, index: u64) -> Option<&Row> {
        self.rows.get(usize::try_from(index.checked_sub(self.base)?).ok()?)
    }

    /// Value of [`Row::total_bytes`] before the first entry.
    fn base_bytes(&self) -> u64 {
        let first = self.rows.front();
        first.map_or(0, |first| first.total_bytes - u64::from(first.location.length))
    }

    /// Size of the entries from `index` on.
    pub(super) fn size_from(&self, index: u64) -> LogSize {
        let from = index.max(self.base);
        let before = match from.checked_sub(1).and_then(|previous| self.row(previous)) {
            Some(previous) => previous.total_bytes,
            None => self.base_bytes(),
        };
        LogSize {
            entries: self.end().saturating_sub(from),
            bytes: match self.rows.back() {
                Some(last) if from < self.end() => last.total_bytes - before,
                _ => 0,
            },
        }
    }

    /// First index of the longest suffix that fits into `max`. The suffix always includes the last entry.
    pub(super) fn first_within(&self, max: LogSize) -> u64 {
        let total = self.rows.back().map_or(0, |last| last.total_bytes);
        // Number of leading entries to skip to meet the byte limit.
        let over_bytes = self
            .rows
            .partition_point(|row| total - (row.total_bytes - u64::from(row.location.length)) > max.bytes);
        let over_count = self.rows.len() - usize::try_from(max.entries).unwrap_or(usize::MAX).min(self.rows.len());
        self.base + over_bytes.max(over_count).min(self.rows.len().saturating_sub(1)) as u64
    }

    /// Records where an entry was written, unless it has since been truncated or purged.
    pub(super) fn mark_written(&mut self, index: u64, location: EntryLocation) {
        let position = index.checked_sub(self.base).and_then(|position| usize::try_from(position).ok());
        if let Some(row) = position.and_then(|position| self.rows.get_mut(position))
            && row.location.epoch == location.epoch
        {
            row.location = location;
        }
    }

    /// Drops the entries from `index` on.
    pub(super) fn truncate_from(&mut self, index: u64) {
        self.rows
            .truncate(usize::try_from(index.saturating_sub(self.base)).unwrap_or(usize::MAX));
    }

    /// Drops the entries up to and including `index`.
    pub(super) fn purge_through(&mut self, index: u64) {
        let count = (index + 1).saturating_sub(self.base);
        let count = usize::try_from(count).unwrap_or(usize::MAX).min(self.rows.len());
        self.rows.drain(..count);
        self.base = self.base.max(index + 1);
        if self.rows.capacity() > MIN_CAPACITY.max(4 * self.rows.len()) {
            self.rows.shrink_to(MIN_CAPACITY.max(2 * self.rows.len()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entries 10 to 14 of 100, 200, 300, 400 and 500 bytes.
    fn table() -> EntryTable {
        let mut table = EntryTable::default();
        for index in 10..15 {
            table.push(index, EntryLocation::queued(0, u32::try_from(index - 9).unwrap() * 100));
        }
        table
    }

    fn size(entries: u64, bytes: u64) -> LogSize {
        LogSize { entries, bytes }
    }

    #[test]
    fn size_from_follows_appends_truncations_and_purges() {
        let mut table = table();
        for (from, expected) in [
            (0, size(5, 1_500)),
            (10, size(5, 1_500)),
            (11, size(4, 1_400)),
            (14, size(1, 500)),
            (15, size(0, 0)),
            (99, size(0, 0)),
        ] {
            assert_eq!(table.size_from(from), expected, "from {from}");
        }
        table.purge_through(11);
        assert_eq!(table.size_from(0), size(3, 1_200));
        assert_eq!(table.size_from(13), size(2, 900));
        table.truncate_from(14);
        assert_eq!(table.size_from(0), size(2, 700));
        table.push(14, EntryLocation::queued(1, 7));
        assert_eq!(table.size_from(14), size(1, 7));
        table.purge_through(20);
        assert_eq!(table.size_from(0), size(0, 0));
        table.push(21, EntryLocation::queued(1, 9));
        assert_eq!(table.size_from(0), size(1, 9));
    }

    #[test]
    fn first_within_finds_the_longest_suffix_within_the_limit() {
        let table = table();
        let max = u64::MAX;
        for (bound, first) in [
            (size(max, 1_500), 10),
            (size(max, 1_499), 11),
            (size(max, 900), 13),
            (size(max, 899), 14),
            (size(max, 0), 14),
            (size(5, max), 10),
            (size(2, max), 13),
            (size(0, max), 14),
            (size(2, 899), 14),
        ] {
            assert_eq!(table.first_within(bound), first, "{bound:?}");
        }
        assert_eq!(EntryTable::default().first_within(size(1, 1)), 0);
    }

    /// Otherwise a log that was once long would keep its memory until the process exits.
    #[test]
    fn purge_releases_the_memory_of_rows() {
        let mut table = EntryTable::default();
        for index in 0..100_000 {
            table.push(index, EntryLocation::queued(0, 1));
        }
        table.purge_through(99_990);
        assert!(table.rows.capacity() <= 2 * MIN_CAPACITY, "{}", table.rows.capacity());
        assert_eq!(table.size_from(0), size(9, 9));
        assert_eq!(size_of::<Row>(), 32, "the module docs state this size");
    }
}
