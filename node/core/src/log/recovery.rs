//! Reads and verifies a log at startup. Recovery never writes (`repair` does), so a damaged log stays unchanged.
//!
//! At the first offset that holds no record of the next group, these rules apply:
//! - If a later segment exists, its header names the last group of this one. Ending before that group is damage.
//! - In the last segment, a record of a group after the next one is damage, at any later offset: it was written only after the unreadable
//!   group was durable.
//! - Otherwise the next group is a torn write and is discarded, unless the mark shows that it was durable.

use std::io;
use std::sync::Arc;

use super::disk::{Disk, File};
use super::entry_table::EntryLocation;
use super::error::OpenError;
use super::record::{Frame, Salt, find_frames};
use super::replay::Replay;
use super::segment::{self, DATA_OFFSET, FORMAT, FileKind, HeaderError, Mark, MarkSlot, Segment, SegmentHeader};

/// Result of a successful recovery.
pub(super) struct RecoveredLog {
    pub(super) replay: Replay,
    pub(super) salt: Salt,
    /// The segments before `active`, oldest first.
    pub(super) older: Vec<Segment>,
    pub(super) active: Segment,
    /// Offset of the next group in `active`.
    pub(super) end: u64,
    /// End offset of the records of a torn group.
    pub(super) torn_end: u64,
    /// The newest mark, and its slot.
    pub(super) slot: MarkSlot,
    pub(super) mark: Mark,
    /// Purged segments that a crash has left behind.
    pub(super) stale: Vec<u64>,
}

/// Reads the log. Returns `None` if the directory has no segment.
pub(super) fn recover(disk: &dyn Disk) -> Result<Option<RecoveredLog>, OpenError> {
    let mut sequences = list_segments(disk)?;
    // Purged segments are retired oldest first, but a power loss may keep an older file and lose a newer one. All segments before a gap
    // must have been purged; `Replay::finish` fails otherwise.
    let gap = sequences
        .windows(2)
        .rposition(|pair| matches!(*pair, [older, newer] if older + 1 != newer));
    let live = sequences.split_off(gap.map_or(0, |gap| gap + 1));
    let stale = sequences;

    let mut opened = Vec::with_capacity(live.len());
    for sequence in live {
        opened.push(OpenedSegment::open(disk, sequence, opened.first())?);
    }
    let Some(last) = opened.pop() else { return Ok(None) };
    let salt = last.header.salt;
    let mut replay = Replay::start(&opened.first().unwrap_or(&last).header);
    let mut older = Vec::with_capacity(opened.len());
    let mut rest = opened.into_iter().peekable();
    while let Some(current) = rest.next() {
        let bound = rest.peek().unwrap_or(&last).header.group;
        let scan = read_groups(disk, &current, &mut replay, bound)?;
        if replay.group != bound {
            let reason = format!(
                "group {} is unreadable, and the next segment begins after group {bound}",
                replay.group + 1
            );
            return Err(damaged(disk, current.sequence, scan.stopped_at, reason));
        }
        older.push(current.into_segment(replay.max_index));
    }

    let SegmentScan { bytes, end, stopped_at } = read_groups(disk, &last, &mut replay, u64::MAX)?;
    let damaged = |offset, reason| Err(damaged(disk, last.sequence, offset, reason));
    let mut torn_end = end;
    for (offset, frame) in find_frames(bytes.get(end..).unwrap_or_default(), &salt, replay.group + 1) {
        if frame.group > replay.group + 1 {
            let reason = format!(
                "group {} is unreadable, but group {} follows it at byte {}",
                replay.group + 1,
                frame.group,
                end + offset
            );
            return damaged(stopped_at, reason);
        }
        torn_end = torn_end.max(end + offset + frame.length);
    }
    let Some((slot, mark)) = MarkSlot::newest(&bytes, &salt) else {
        return damaged(MarkSlot::First.offset(), "neither mark is readable".to_owned());
    };
    if let Err(reason) = replay.finish() {
        return damaged(end as u64, reason);
    }
    if mark.sealed {
        let next = segment::name(last.sequence + 1);
        return damaged(slot.offset(), format!("the log continues in {next}, which is missing"));
    }
    if replay.group < mark.group || (replay.group == mark.group && replay.meta.last != mark.last) {
        let reason = format!(
            "the log ends with group {} (last entry {:?}), but the mark shows that group {} was durable (last entry {:?})",
            replay.group, replay.meta.last, mark.group, mark.last
        );
        return damaged(stopped_at, reason);
    }
    Ok(Some(RecoveredLog {
        active: last.into_segment(replay.max_index),
        replay,
        salt,
        older,
        end: end as u64,
        torn_end: torn_end as u64,
        slot,
        mark,
        stale,
    }))
}

/// Returns the sequence numbers of all segments, oldest first.
pub(super) fn list_segments(disk: &dyn Disk) -> Result<Vec<u64>, OpenError> {
    let names = disk.list().map_err(io_error(disk, "list", ""))?;
    let mut sequences: Vec<u64> = names
        .iter()
        .filter_map(|name| match FileKind::parse(name) {
            FileKind::Segment(sequence) => Some(sequence),
            FileKind::Spare(_) | FileKind::Temp | FileKind::Unknown => None,
        })
        .collect();
    sequences.sort_unstable();
    Ok(sequences)
}

pub(super) fn io_error(disk: &dyn Disk, action: &'static str, name: &str) -> impl FnOnce(io::Error) -> OpenError {
    move |source| OpenError::Io {
        action,
        file: disk.display_path(name),
        source,
    }
}

fn damaged(disk: &dyn Disk, sequence: u64, offset: u64, reason: impl Into<String>) -> OpenError {
    OpenError::Damaged {
        file: disk.display_path(&segment::name(sequence)),
        offset,
        reason: reason.into(),
    }
}

/// A segment whose header has been read.
pub(super) struct OpenedSegment {
    pub(super) sequence: u64,
    pub(super) header: SegmentHeader,
    length: u64,
    pub(super) file: Arc<dyn File>,
}

impl OpenedSegment {
    pub(super) fn open(disk: &dyn Disk, sequence: u64, oldest: Option<&Self>) -> Result<Self, OpenError> {
        let name = segment::name(sequence);
        let file = disk.open(&name).map_err(io_error(disk, "open", &name))?;
        let length = file.length().map_err(io_error(disk, "read the length of", &name))?;
        let mut start = vec![0; usize::try_from(length.min(DATA_OFFSET)).unwrap_or_default()];
        file.read_at(&mut start, 0).map_err(io_error(disk, "read", &name))?;
        let header = match SegmentHeader::read(&start) {
            Ok(header) => header,
            Err(HeaderError::NewerFormat(found)) => {
                return Err(OpenError::NewerFormat {
                    file: disk.display_path(&name),
                    found,
                    supported: FORMAT,
                });
            }
            Err(HeaderError::Damaged(found)) => return Err(damaged(disk, sequence, 0, found)),
        };
        if header.sequence != sequence {
            let found = format!("the header belongs to segment {}", header.sequence);
            return Err(damaged(disk, sequence, 0, found));
        }
        if oldest.is_some_and(|oldest| oldest.header.salt != header.salt) {
            let found = "the segment belongs to another log (its salt differs)";
            return Err(damaged(disk, sequence, 0, found));
        }
        if length < DATA_OFFSET {
            return Err(damaged(disk, sequence, length, "the file ends before its records begin"));
        }
        Ok(Self {
            sequence,
            header,
            length,
            file,
        })
    }

    pub(super) fn read(&self, disk: &dyn Disk) -> Result<Vec<u8>, OpenError> {
        let mut bytes = vec![0; usize::try_from(self.length.min(self.header.capacity)).unwrap_or_default()];
        let name = segment::name(self.sequence);
        self.file.read_at(&mut bytes, 0).map_err(io_error(disk, "read", &name))?;
        Ok(bytes)
    }

    fn into_segment(self, max_index: Option<u64>) -> Segment {
        Segment {
            sequence: self.sequence,
            capacity: self.header.capacity,
            max_index,
            file: self.file,
        }
    }
}

/// Result of reading the groups of one segment.
struct SegmentScan {
    bytes: Vec<u8>,
    /// End offset of the last complete group.
    end: usize,
    /// First offset that holds no record of the next group.
    stopped_at: u64,
}

/// Replays complete groups in order, up to group `bound` or the first incomplete one.
fn read_groups(disk: &dyn Disk, segment: &OpenedSegment, replay: &mut Replay, bound: u64) -> Result<SegmentScan, OpenError> {
    let damaged = |offset, reason| damaged(disk, segment.sequence, offset, reason);
    replay.enter_segment(&segment.header).map_err(|reason| damaged(0, reason))?;
    let bytes = segment.read(disk)?;
    let mut end = DATA_OFFSET as usize;
    let mut pos = end;
    let mut pending = Vec::new();
    while replay.group < bound
        && let Some(frame) = bytes.get(pos..).and_then(|bytes| Frame::read(bytes, &segment.header.salt))
        && frame.group == replay.group + 1
    {
        let unknown_kind = || damaged(pos as u64, "a record has a valid checksum but an unknown kind".to_owned());
        let location = EntryLocation::new(segment.sequence, pos as u64, frame.length, 0).ok_or_else(unknown_kind)?;
        let record = frame.record().ok_or_else(unknown_kind)?;
        pending.push((record, location));
        pos += frame.length;
        if frame.is_last {
            for (record, location) in pending.drain(..) {
                let applied = replay.apply(&record, location);
                applied.map_err(|reason| damaged(location.offset.into(), reason))?;
            }
            replay.group += 1;
            end = pos;
        }
    }
    let stopped_at = pos as u64;
    Ok(SegmentScan { bytes, end, stopped_at })
}
