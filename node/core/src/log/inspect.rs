//! Lenient, read-only view of a log for `kvnode dump-log`. No process may write to the log while it is inspected.
//!
//! `recovery` decides whether the log is damaged. It stops at the first damage, because a member must not vote with anything after it. This
//! module also returns the later entries, flagged as such, so that an administrator can see what was lost.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use super::disk::{File, RealDisk};
use super::entry::{Entry, LogId, Vote};
use super::error::OpenError;
use super::record::{Frame, Record, Salt, find_frames};
use super::recovery::{self, OpenedSegment};
use super::segment::{self, DATA_OFFSET};

/// The readable contents of a possibly damaged log.
pub struct LogInspection {
    segments: BTreeMap<u64, (Arc<dyn File>, Salt)>,
    entries: BTreeMap<u64, EntrySource>,
    /// The last readable vote.
    pub vote: Option<Vote>,
    /// The last recorded commit index. The group may have committed more.
    pub committed: Option<LogId>,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The error that would prevent a member from starting with this log.
    pub problem: Option<OpenError>,
}

/// An entry and its location on disk.
pub struct InspectedEntry {
    pub entry: Entry,
    /// File name of the segment.
    pub segment: String,
    /// Byte offset of the record in the segment.
    pub offset: u64,
    /// Whether the entry follows the first damage, so that earlier entries may be missing.
    pub after_damage: bool,
}

#[derive(Clone, Copy)]
struct EntrySource {
    segment: u64,
    offset: u64,
    length: usize,
    after_damage: bool,
}

impl LogInspection {
    /// Reads the log in `directory`. Blocking.
    ///
    /// # Errors
    /// Fails only if the directory cannot be listed. Damage and unreadable files are reported in `problem`.
    pub fn open(directory: &Path) -> Result<Self, OpenError> {
        let disk = RealDisk::read_only(directory);
        let sequences = recovery::list_segments(&disk)?;
        let mut inspection = Self {
            segments: BTreeMap::new(),
            entries: BTreeMap::new(),
            vote: None,
            committed: None,
            purged: None,
            problem: recovery::recover(&disk).err(),
        };
        let mut after_damage = false;
        let mut group = None;
        for sequence in sequences {
            // `problem` already holds this error or an earlier one.
            let Ok(segment) = OpenedSegment::open(&disk, sequence, None) else {
                after_damage = true;
                continue;
            };
            after_damage |= group.is_some_and(|group| group != segment.header.group);
            let Ok(bytes) = segment.read(&disk) else {
                after_damage = true;
                continue;
            };
            group = Some(inspection.scan_segment(&segment, &bytes, after_damage));
        }
        Ok(inspection)
    }

    /// Indexes one segment, and returns the number of its last complete group.
    fn scan_segment(&mut self, segment: &OpenedSegment, bytes: &[u8], after_damage: bool) -> u64 {
        let salt = segment.header.salt;
        self.segments.insert(segment.sequence, (Arc::clone(&segment.file), salt));
        self.vote = segment.header.vote.or(self.vote);
        self.committed = segment.header.committed.max(self.committed);
        if let Some(purged) = segment.header.purged {
            self.apply(&Record::Purge(purged), None);
        }
        let source = |pos: usize, frame: &Frame<'_>, after_damage| EntrySource {
            segment: segment.sequence,
            offset: pos as u64,
            length: frame.length,
            after_damage,
        };
        let mut group = segment.header.group;
        let mut pending = Vec::new();
        let mut pos = DATA_OFFSET as usize;
        let mut valid_end = pos;
        while let Some(frame) = bytes.get(pos..).and_then(|bytes| Frame::read(bytes, &salt))
            && frame.group == group + 1
        {
            let closes = frame.is_last;
            let source = source(pos, &frame, after_damage);
            pos += frame.length;
            pending.push((frame, source));
            if closes {
                pending.drain(..).for_each(|(frame, source)| self.apply_frame(&frame, source));
                group += 1;
                valid_end = pos;
            }
        }
        // If recovery accepts the log, the remaining bytes are a torn tail and are ignored.
        if self.problem.is_some() {
            for (offset, frame) in find_frames(bytes.get(valid_end..).unwrap_or_default(), &salt, group + 1) {
                self.apply_frame(&frame, source(valid_end + offset, &frame, true));
            }
        }
        group
    }

    fn apply_frame(&mut self, frame: &Frame<'_>, source: EntrySource) {
        if let Some(record) = frame.record() {
            self.apply(&record, Some(source));
        }
    }

    fn apply(&mut self, record: &Record<'_>, source: Option<EntrySource>) {
        match *record {
            Record::Entry { id, .. } => {
                if let Some(source) = source {
                    self.entries.insert(id.index, source);
                }
            }
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Committed(committed) => self.committed = committed,
            Record::Truncate(after) => drop(self.entries.split_off(&after.map_or(0, |id| id.index + 1))),
            Record::Purge(upto) => {
                self.entries = self.entries.split_off(&upto.index.saturating_add(1));
                self.purged = Some(upto);
            }
        }
    }

    /// Iterates over the entries in `range`, reading each from disk on demand.
    pub fn entries(&self, range: RangeInclusive<u64>) -> impl Iterator<Item = io::Result<InspectedEntry>> {
        let (first, last) = range.into_inner();
        // `BTreeMap::range` panics if the start is above the end, so the end is checked separately.
        self.entries
            .range(first..)
            .take_while(move |(index, _)| **index <= last)
            .map(|(_, source)| self.read(*source))
    }

    fn read(&self, source: EntrySource) -> io::Result<InspectedEntry> {
        let segment = segment::name(source.segment);
        let offset = source.offset;
        let changed = || {
            let reason = format!("{segment} changed at byte {offset} while it was read; is a member using this log?");
            io::Error::new(io::ErrorKind::InvalidData, reason)
        };
        let (file, salt) = self.segments.get(&source.segment).ok_or_else(changed)?;
        let mut bytes = vec![0; source.length];
        file.read_at(&mut bytes, offset)?;
        let entry = Frame::read(&bytes, salt).and_then(|frame| frame.entry()).ok_or_else(changed)?;
        Ok(InspectedEntry {
            entry,
            segment,
            offset,
            after_damage: source.after_damage,
        })
    }
}
