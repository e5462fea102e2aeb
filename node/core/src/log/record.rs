//! Encoding of a log record: `len u32 | crc32c u32 | group u64 | kind u8 | body`, little-endian.
//!
//! `len` counts the bytes after the checksum. The checksum covers the log's salt, `len` and those bytes, so that neither data of another
//! log nor a user's value that imitates a record is accepted as one. The top bit of `kind` flags the last record of a group.

use bytes::Bytes;

use super::entry::{Entry, FieldReader, LogId, Vote, put_log_id, put_optional_log_id, put_vote};

/// Bytes before the body.
pub(super) const HEADER_BYTES: usize = 17;
/// Size of an entry record without its payload.
pub(super) const ENTRY_HEADER_BYTES: usize = HEADER_BYTES + 24;
/// `len` of a record with an empty body: group and kind.
const MIN_LENGTH: u32 = 9;
/// Flag in the kind byte of a group's last record.
pub(super) const LAST_IN_GROUP: u8 = 0x80;
pub(super) const KIND_OFFSET: usize = 16;

const ENTRY: u8 = 1;
const VOTE: u8 = 2;
const COMMITTED: u8 = 3;
const TRUNCATE: u8 = 4;
const PURGE: u8 = 5;

/// The log's random salt, and the checksum state after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Salt {
    pub(super) bytes: [u8; 16],
    seed: u32,
}

impl Salt {
    pub(super) fn new(bytes: [u8; 16]) -> Self {
        Self {
            bytes,
            seed: crc32c::crc32c(&bytes),
        }
    }

    /// Salted checksum of the concatenation of `parts`.
    pub(super) fn checksum(&self, parts: [&[u8]; 2]) -> u32 {
        parts.iter().fold(self.seed, |state, part| crc32c::crc32c_append(state, part))
    }
}

/// A decoded log record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Record<'a> {
    /// The entry at `id.index`.
    Entry { id: LogId, payload: &'a [u8] },
    /// Replaces the vote.
    Vote(Vote),
    /// Entries up to and including this one are committed.
    Committed(Option<LogId>),
    /// Entries after this one are discarded.
    Truncate(Option<LogId>),
    /// Entries up to and including this one are no longer needed.
    Purge(LogId),
}

impl<'a> Record<'a> {
    pub(super) fn entry(entry: &'a Entry) -> Self {
        Self::Entry {
            id: entry.id,
            payload: &entry.payload,
        }
    }

    fn kind(&self) -> u8 {
        match self {
            Self::Entry { .. } => ENTRY,
            Self::Vote(_) => VOTE,
            Self::Committed(_) => COMMITTED,
            Self::Truncate(_) => TRUNCATE,
            Self::Purge(_) => PURGE,
        }
    }

    /// Appends the record to `out` without its checksum, which [`seal`] adds once the group is complete.
    pub(super) fn encode(&self, out: &mut Vec<u8>, group: u64) {
        let start = out.len();
        out.extend_from_slice(&[0; 8]);
        out.extend_from_slice(&group.to_le_bytes());
        out.push(self.kind());
        match *self {
            Self::Entry { id, payload } => {
                put_log_id(out, id);
                out.extend_from_slice(payload);
            }
            Self::Vote(vote) => put_vote(out, vote),
            Self::Committed(id) | Self::Truncate(id) => put_optional_log_id(out, id),
            Self::Purge(id) => put_log_id(out, id),
        }
        let length = u32::try_from(out.len() - start - 8).expect("payloads over 256 MiB are rejected before they are queued");
        if let Some(field) = out.get_mut(start..start + 4) {
            field.copy_from_slice(&length.to_le_bytes());
        }
    }
}

/// Writes the checksum of the record that fills `bytes`.
pub(super) fn seal(bytes: &mut [u8], salt: &Salt) {
    if let Some((head, covered)) = bytes.split_first_chunk_mut::<8>()
        && let Some((length, checksum)) = head.split_first_chunk_mut::<4>()
    {
        checksum.copy_from_slice(&salt.checksum([&*length, &*covered]).to_le_bytes());
    }
}

/// An encoded record with a valid checksum.
pub(super) struct Frame<'a> {
    pub(super) group: u64,
    pub(super) is_last: bool,
    /// Size of the whole record in bytes.
    pub(super) length: usize,
    kind: u8,
    body: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Parses the record at the start of `bytes`. Returns `None` if it is truncated or fails its checksum.
    pub(super) fn read(bytes: &'a [u8], salt: &Salt) -> Option<Self> {
        let mut fields = FieldReader(bytes);
        let length_bytes = fields.array::<4>()?;
        let length = u32::from_le_bytes(length_bytes);
        let checksum = fields.u32()?;
        if length < MIN_LENGTH {
            return None;
        }
        let covered = fields.rest().get(..usize::try_from(length).ok()?)?;
        if salt.checksum([&length_bytes, covered]) != checksum {
            return None;
        }
        let mut fields = FieldReader(covered);
        let group = fields.u64()?;
        let kind = fields.u8()?;
        Some(Self {
            group,
            is_last: kind & LAST_IN_GROUP != 0,
            length: covered.len() + 8,
            kind: kind & !LAST_IN_GROUP,
            body: fields.rest(),
        })
    }

    /// Decodes the body. Returns `None` if the kind is unknown or the body is malformed.
    pub(super) fn record(&self) -> Option<Record<'a>> {
        let mut fields = FieldReader(self.body);
        let record = match self.kind {
            ENTRY => {
                return Some(Record::Entry {
                    id: fields.log_id()?,
                    payload: fields.rest(),
                });
            }
            VOTE => Record::Vote(fields.vote()?),
            COMMITTED => Record::Committed(fields.optional_log_id()?),
            TRUNCATE => Record::Truncate(fields.optional_log_id()?),
            PURGE => Record::Purge(fields.log_id()?),
            _ => return None,
        };
        fields.rest().is_empty().then_some(record)
    }

    /// Copies the entry out of the frame. Returns `None` for other kinds of record.
    pub(super) fn entry(&self) -> Option<Entry> {
        match self.record()? {
            Record::Entry { id, payload } => Some(Entry {
                id,
                payload: Bytes::copy_from_slice(payload),
            }),
            _ => None,
        }
    }
}

/// Searches every offset of `bytes` for valid records of group `group` or later. This is fast on zeros and on stale data of a recycled
/// segment, because a checksum is computed only where kind and group are plausible.
pub(super) fn find_frames<'a>(bytes: &'a [u8], salt: &'a Salt, group: u64) -> impl Iterator<Item = (usize, Frame<'a>)> {
    // Group numbers are consecutive, so a much higher number is noise.
    let max_group = group.saturating_add(u64::from(u32::MAX));
    // Most of a segment is often unused. No kind is zero, so blocks of zeros are skipped with one comparison.
    const ZEROS: &[u8] = &[0; 4096];
    let kinds = bytes.get(KIND_OFFSET..).unwrap_or_default().chunks(ZEROS.len());
    let blocks = (0..).step_by(ZEROS.len()).zip(kinds).filter(|(_, kinds)| *kinds != ZEROS);
    blocks
        .flat_map(|(start, kinds)| start..start + kinds.len())
        .filter_map(move |offset| {
            let (&kind, front) = bytes.get(offset..offset + HEADER_BYTES)?.split_last()?;
            if !(ENTRY..=PURGE).contains(&(kind & !LAST_IN_GROUP)) {
                return None;
            }
            let number = u64::from_le_bytes(*front.last_chunk::<8>()?);
            if number < group || number > max_group {
                return None;
            }
            Some((offset, Frame::read(bytes.get(offset..)?, salt)?))
        })
}

/// Records that become durable atomically. They are encoded and sealed in one buffer, to be written with a single call.
#[derive(Default)]
pub(super) struct WriteGroup {
    bytes: Vec<u8>,
    starts: Vec<usize>,
}

impl WriteGroup {
    /// Clears the buffer for the next group, and shrinks it to `keep_bytes` if a large entry has grown it.
    pub(super) fn reset(&mut self, keep_bytes: usize) {
        self.starts.clear();
        self.bytes.clear();
        self.bytes.shrink_to(keep_bytes);
    }

    /// Adds a record; returns its offset inside the group and its length.
    pub(super) fn push(&mut self, number: u64, record: &Record<'_>) -> (usize, usize) {
        let start = self.bytes.len();
        self.starts.push(start);
        record.encode(&mut self.bytes, number);
        (start, self.bytes.len() - start)
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Flags the last record and computes the checksums. Call once, before [`WriteGroup::bytes`].
    pub(super) fn seal(&mut self, salt: &Salt) {
        if let Some(kind) = self.starts.last().and_then(|last| self.bytes.get_mut(last + KIND_OFFSET)) {
            *kind |= LAST_IN_GROUP;
        }
        let mut rest = self.bytes.as_mut_slice();
        for start in self.starts.iter().rev() {
            let (before, record) = rest.split_at_mut(*start);
            seal(record, salt);
            rest = before;
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_among_zeros_is_found_on_both_sides_of_a_block_border() {
        let salt = Salt::new([7; 16]);
        let mut record = [&MIN_LENGTH.to_le_bytes()[..], &[0; 4], &5_u64.to_le_bytes(), &[COMMITTED]].concat();
        seal(&mut record, &salt);
        for offset in (0..20).chain(4_070..4_120).chain(8_170..8_220) {
            for after in [0, 10_000] {
                let bytes = [vec![0; offset], record.clone(), vec![0; after]].concat();
                let found: Vec<_> = find_frames(&bytes, &salt, 5).map(|(offset, _)| offset).collect();
                assert_eq!(found, [offset]);
            }
        }
    }
}
