//! Reads a log by the rules of recovery, without repairing or otherwise changing it.

use std::io;
use std::path::Path;

use super::disk::RealDisk;
use super::entry::{Entry, LogId, Vote};
use super::entry_table::LogSize;
use super::error::OpenError;
use super::record::{Frame, Salt};
use super::recovery;
use super::replay::Replay;
use super::segment::Segment;

/// The contents that [`Wal::open`](super::Wal::open) would find in a directory. No process may write to it meanwhile.
#[derive(Default)]
pub struct ReadOnlyLog {
    replay: Replay,
    segments: Vec<(Segment, Salt)>,
}

impl ReadOnlyLog {
    /// Opens and verifies the whole log. A directory without segments is an empty log. Blocks. Fails like [`Wal::open`](super::Wal::open).
    pub fn open(directory: &Path) -> Result<Self, OpenError> {
        let Some(recovered) = recovery::recover(&RealDisk::read_only(directory))? else {
            return Ok(Self::default());
        };
        let segments = recovered.older.into_iter().chain([recovered.active]);
        Ok(Self {
            replay: recovered.replay,
            segments: segments.map(|segment| (segment, recovered.salt)).collect(),
        })
    }

    /// The last vote saved.
    pub fn vote(&self) -> Option<Vote> {
        self.replay.meta.vote
    }

    /// The last commit index saved.
    pub fn committed(&self) -> Option<LogId> {
        self.replay.meta.committed
    }

    /// The last entry, or the last purged one if the log holds none.
    pub fn last(&self) -> Option<LogId> {
        self.replay.meta.last
    }

    /// The last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.replay.meta.purged
    }

    /// Number and bytes of its entries.
    pub fn size(&self) -> LogSize {
        self.replay.table.size_from(0)
    }

    /// All entries in order, read one at a time.
    pub fn entries(&self) -> impl Iterator<Item = io::Result<Entry>> {
        (self.replay.table.first()..self.replay.table.end()).map(|index| self.read(index))
    }

    fn read(&self, index: u64) -> io::Result<Entry> {
        let unreadable = || io::Error::new(io::ErrorKind::InvalidData, format!("entry {index} is unreadable"));
        let location = self.replay.table.get(index).ok_or_else(unreadable)?;
        let matching = self.segments.iter().find(|(segment, _)| segment.sequence == location.segment);
        let (segment, salt) = matching.ok_or_else(unreadable)?;
        let mut bytes = vec![0; location.length as usize];
        segment.file.read_at(&mut bytes, location.offset.into())?;
        Frame::read(&bytes, salt).and_then(|frame| frame.entry()).ok_or_else(unreadable)
    }
}
