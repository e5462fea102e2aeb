//! File names, header and marks of a segment.
//!
//! The header and the two mark slots each have their own 4 KiB block, so a torn write or a lost page can damage only one of them. The slots
//! are written alternately, so the other slot always holds an older mark that is already durable.

use std::sync::Arc;

use super::disk::File;
use super::entry::{FieldReader, LogId, Vote, put_optional_log_id, put_optional_vote};
use super::record::{Record, Salt};

/// Offset of the first record.
pub(super) const DATA_OFFSET: u64 = 12 * 1024;
/// Smallest segment size that leaves space for records.
pub(super) const MIN_BYTES: u64 = 16 * 1024;
/// The format that this build writes, and the newest it reads.
pub(super) const FORMAT: u32 = 1;

const BLOCK_BYTES: usize = 4096;
pub(super) const MAGIC: [u8; 8] = *b"kvfl-wal";
/// Size of the magic bytes and the checksum, with which every format begins.
const PREFIX_BYTES: usize = 12;
const HEADER_BYTES: usize = 136;
const SEALED: u8 = 1;

const SEGMENT_SUFFIX: &str = ".seg";
const SPARE_SUFFIX: &str = ".spare";
const TEMP_SUFFIX: &str = ".tmp";

pub(super) fn name(sequence: u64) -> String {
    format!("{sequence:020}{SEGMENT_SUFFIX}")
}

/// File name of a segment that is ready for use.
pub(super) fn spare_name(number: u64) -> String {
    format!("{number:020}{SPARE_SUFFIX}")
}

/// File name of a segment that is still being zeroed.
pub(super) fn temp_name(number: u64) -> String {
    format!("prepare-{number}{TEMP_SUFFIX}")
}

/// Kind of a file in the log's directory, according to its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileKind {
    Segment(u64),
    Spare(u64),
    Temp,
    Unknown,
}

impl FileKind {
    pub(super) fn parse(name: &str) -> Self {
        let number = |suffix| {
            name.strip_suffix(suffix)
                .filter(|digits| digits.len() == 20)
                .and_then(|digits| digits.parse().ok())
        };
        if let Some(sequence) = number(SEGMENT_SUFFIX) {
            Self::Segment(sequence)
        } else if let Some(number) = number(SPARE_SUFFIX) {
            Self::Spare(number)
        } else if name.ends_with(TEMP_SUFFIX) {
            Self::Temp
        } else {
            Self::Unknown
        }
    }
}

/// An open segment of the log.
pub(super) struct Segment {
    pub(super) sequence: u64,
    pub(super) capacity: u64,
    /// Highest entry index ever written to the segment.
    pub(super) max_index: Option<u64>,
    pub(super) file: Arc<dyn File>,
}

/// Metadata of the log at the end of a group. Each segment header repeats it, so that older segments can be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct LogMeta {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    /// The last entry, or the last purged one if none is left.
    pub(super) last: Option<LogId>,
}

impl LogMeta {
    /// Required index of the next entry, or `None` if there is no last entry.
    pub(super) fn next_index(&self) -> Option<u64> {
        self.last.map(|last| last.index + 1)
    }

    pub(super) fn apply(&mut self, record: &Record<'_>) {
        match *record {
            Record::Entry { id, .. } => self.last = Some(id),
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Committed(committed) => self.committed = committed,
            Record::Truncate(after) => self.last = after,
            Record::Purge(upto) => {
                self.purged = Some(upto);
                self.last = self.last.filter(|last| last.index > upto.index).or(self.purged);
            }
        }
    }

    /// Returns the mark to write once `group` is durable.
    pub(super) fn mark(&self, group: u64) -> Mark {
        Mark {
            group,
            last: self.last,
            sealed: false,
        }
    }
}

/// The first block of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    /// Length of the file in bytes.
    pub(super) capacity: u64,
    pub(super) sequence: u64,
    pub(super) salt: Salt,
    /// The number of the last group before this segment.
    pub(super) group: u64,
    /// Index that follows the last entry before this segment.
    pub(super) first_index: u64,
    pub(super) purged: Option<LogId>,
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum HeaderError {
    /// The checksum is valid, but the format is newer.
    NewerFormat(u32),
    Damaged(&'static str),
}

impl SegmentHeader {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER_BYTES);
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&(HEADER_BYTES as u32).to_le_bytes());
        out.extend_from_slice(&FORMAT.to_le_bytes());
        out.extend_from_slice(&self.capacity.to_le_bytes());
        out.extend_from_slice(&self.sequence.to_le_bytes());
        out.extend_from_slice(&self.salt.bytes);
        out.extend_from_slice(&self.group.to_le_bytes());
        out.extend_from_slice(&self.first_index.to_le_bytes());
        put_optional_log_id(&mut out, self.purged);
        put_optional_vote(&mut out, self.vote);
        put_optional_log_id(&mut out, self.committed);
        let checksum = crc32c::crc32c(out.get(PREFIX_BYTES..).unwrap_or_default());
        if let Some(field) = out.get_mut(MAGIC.len()..PREFIX_BYTES) {
            field.copy_from_slice(&checksum.to_le_bytes());
        }
        out
    }

    /// Parses the header at the start of `bytes`, which must hold the whole first block, or the whole file if that is shorter.
    pub(super) fn read(bytes: &[u8]) -> Result<Self, HeaderError> {
        let mut fields = FieldReader(bytes);
        if fields.array() != Some(MAGIC) {
            return Err(HeaderError::Damaged("the header does not begin with the log's magic bytes"));
        }
        let short = || HeaderError::Damaged("the header is truncated");
        let checksum = fields.u32().ok_or_else(short)?;
        let length = fields.u32().ok_or_else(short)?;
        let covered = usize::try_from(length)
            .ok()
            .filter(|length| *length <= BLOCK_BYTES)
            .and_then(|length| bytes.get(PREFIX_BYTES..length));
        if covered.is_none_or(|covered| crc32c::crc32c(covered) != checksum) {
            return Err(HeaderError::Damaged("the header fails its checksum"));
        }
        let format = fields.u32().ok_or_else(short)?;
        if format > FORMAT {
            return Err(HeaderError::NewerFormat(format));
        }
        Self::read_fields(&mut fields).ok_or(HeaderError::Damaged("the header has an invalid value"))
    }

    fn read_fields(fields: &mut FieldReader<'_>) -> Option<Self> {
        let capacity = fields.u64()?;
        let sequence = fields.u64()?;
        let salt = Salt::new(fields.array()?);
        let group = fields.u64()?;
        let first_index = fields.u64()?;
        let purged = fields.optional_log_id()?;
        let voted = fields.u8()?;
        let vote = fields.vote()?;
        let committed = fields.optional_log_id()?;
        Some(Self {
            capacity,
            sequence,
            salt,
            group,
            first_index,
            purged,
            vote: (voted != 0).then_some(vote),
            committed,
        })
    }
}

/// Durability watermark. A log that ends below its mark has lost data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Mark {
    /// The number of the last durable group.
    pub(super) group: u64,
    /// The last entry as of that group.
    pub(super) last: Option<LogId>,
    /// Whether the log continues in the next segment.
    pub(super) sealed: bool,
}

impl Mark {
    pub(super) fn encode(&self, salt: &Salt) -> Vec<u8> {
        let mut out = Vec::with_capacity(38);
        out.extend_from_slice(&self.group.to_le_bytes());
        out.push(if self.sealed { SEALED } else { 0 });
        put_optional_log_id(&mut out, self.last);
        let checksum = salt.checksum([b"mark", &out]);
        out.extend_from_slice(&checksum.to_le_bytes());
        out
    }

    pub(super) fn read(bytes: &[u8], salt: &Salt) -> Option<Self> {
        let (covered, rest) = bytes.split_at_checked(34)?;
        if FieldReader(rest).u32()? != salt.checksum([b"mark", covered]) {
            return None;
        }
        let mut fields = FieldReader(covered);
        let group = fields.u64()?;
        let flags = fields.u8()?;
        Some(Self {
            group,
            last: fields.optional_log_id()?,
            sealed: flags & SEALED != 0,
        })
    }
}

/// One of the two mark locations in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MarkSlot {
    First,
    Second,
}

impl MarkSlot {
    pub(super) fn offset(self) -> u64 {
        match self {
            Self::First => BLOCK_BYTES as u64,
            Self::Second => 2 * BLOCK_BYTES as u64,
        }
    }

    pub(super) fn other(self) -> Self {
        match self {
            Self::First => Self::Second,
            Self::Second => Self::First,
        }
    }

    /// Returns the newest valid mark and its slot, given the first bytes of a segment.
    pub(super) fn newest(bytes: &[u8], salt: &Salt) -> Option<(Self, Mark)> {
        let read = |slot: Self| {
            let start = usize::try_from(slot.offset()).ok()?;
            Some((slot, Mark::read(bytes.get(start..)?, salt)?))
        };
        let marks = [read(Self::First), read(Self::Second)];
        // A sealed mark has the same group number as its predecessor.
        marks.into_iter().flatten().max_by_key(|(_, mark)| (mark.group, mark.sealed))
    }
}

/// Encodes the start of a new segment: header, first mark, and an empty second slot.
pub(super) fn preamble(header: &SegmentHeader, mark: &Mark) -> Vec<u8> {
    let mut out = header.encode();
    out.resize(BLOCK_BYTES, 0);
    out.extend_from_slice(&mark.encode(&header.salt));
    out.resize(DATA_OFFSET as usize, 0);
    out
}
