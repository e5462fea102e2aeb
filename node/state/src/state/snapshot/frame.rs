//! Encodes and decodes individual snapshot frames. `receiver` checks their order.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kvfleet_identity::ClusterId;

use super::header::{Origin, SnapshotHeader};
use crate::{
    state::{level::Level, rows::meta::EntryId},
    storage::{FORMAT as ROWS_FORMAT, Keyspace, Row},
};

/// The largest accepted frame: the largest record plus the other rows in its frame.
pub const MAX_FRAME_BYTES: usize = 24 << 20;

const MAGIC: &[u8; 4] = b"KVSN";
const FORMAT: u16 = 2;
const BEGIN: u8 = 1;
const ROWS: u8 = 2;
const END: u8 = 3;
/// Kind, length and checksum.
const OVERHEAD_BYTES: usize = 9;
/// Size of the keyspace code and row count that precede the rows in a frame body.
pub(super) const ROWS_HEADER_BYTES: usize = 5;

/// The row count of each section, in order.
pub(super) type RowCounts = Vec<(Keyspace, u64)>;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Frame {
    Begin {
        origin: Origin,
        rows_format: u64,
        /// The keyspaces that follow, in order.
        sections: Vec<Keyspace>,
        header: SnapshotHeader,
    },
    Rows {
        keyspace: Keyspace,
        rows: Vec<Row>,
    },
    End {
        counts: RowCounts,
        digest: u128,
        /// The digest of the rows minus the stored one.
        drift: u128,
    },
}

fn seal(kind: u8, body: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(OVERHEAD_BYTES + body.len());
    bytes.put_u8(kind);
    bytes.put_u32(u32::try_from(body.len()).expect("a frame holds about 1 MiB or one record"));
    bytes.put_slice(body);
    let checksum = crc32c::crc32c(&bytes);
    bytes.put_u32(checksum);
    bytes.freeze()
}

fn put_entry_id(body: &mut BytesMut, applied: EntryId) {
    body.put_u64(applied.term);
    body.put_u64(applied.index);
}

/// Encodes the first frame. Returns its body and the complete frame.
pub(super) fn begin(origin: Origin, sections: &[Keyspace], header: &SnapshotHeader) -> (Bytes, Bytes) {
    let mut body = BytesMut::new();
    body.put_slice(MAGIC);
    body.put_u16(FORMAT);
    body.put_u64(ROWS_FORMAT);
    body.put_u32(header.level.0);
    body.put_slice(origin.cluster.as_bytes());
    body.put_u32(origin.shard);
    put_entry_id(&mut body, header.applied);
    body.put_u8(u8::try_from(sections.len()).expect("keyspace codes fit in a byte"));
    sections.iter().for_each(|section| body.put_u8(section.code()));
    body.put_u8(u8::from(header.membership.is_some()));
    if let Some((id, membership)) = &header.membership {
        put_entry_id(&mut body, *id);
        body.put_slice(membership);
    }
    let body = body.freeze();
    let frame = seal(BEGIN, &body);
    (body, frame)
}

/// Collects the rows of one frame.
pub(super) struct RowsBuilder {
    keyspace: Keyspace,
    rows: u32,
    bytes: BytesMut,
}

impl RowsBuilder {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        RowsBuilder {
            keyspace,
            rows: 0,
            bytes: BytesMut::new(),
        }
    }

    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) {
        let bytes = &mut self.bytes;
        bytes.put_u16(u16::try_from(key.len()).expect("the store limits the key length"));
        bytes.put_u32(u32::try_from(value.len()).expect("values are at most 8 MiB long"));
        bytes.put_slice(key);
        bytes.put_slice(value);
        self.rows += 1;
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    pub(super) fn seal(self) -> Bytes {
        let mut body = BytesMut::with_capacity(ROWS_HEADER_BYTES + self.bytes.len());
        body.put_u8(self.keyspace.code());
        body.put_u32(self.rows);
        body.put_slice(&self.bytes);
        seal(ROWS, &body)
    }
}

pub(super) fn end(counts: &RowCounts, digest: u128, drift: u128) -> Bytes {
    let mut body = BytesMut::new();
    body.put_u8(u8::try_from(counts.len()).expect("keyspace codes fit in a byte"));
    for (section, rows) in counts {
        body.put_u8(section.code());
        body.put_u64(*rows);
    }
    body.put_u128(digest);
    if drift != 0 {
        body.put_u128(drift);
    }
    seal(END, &body)
}

/// The reason why a frame is invalid. The caller adds the stream offset.
pub(super) struct FrameError(pub(super) String);

impl From<bytes::TryGetError> for FrameError {
    fn from(_: bytes::TryGetError) -> Self {
        FrameError("the frame is truncated".to_owned())
    }
}

fn invalid<T>(reason: impl Into<String>) -> Result<T, FrameError> {
    Err(FrameError(reason.into()))
}

/// Decodes `bytes` as exactly one frame, and also returns its body. Allocations are bounded by the input size, not by declared lengths.
pub(super) fn read(bytes: &Bytes) -> Result<(Frame, Bytes), FrameError> {
    let Some(checked_len) = bytes.len().checked_sub(4) else {
        return invalid("the frame is shorter than four bytes");
    };
    let mut frame = bytes.slice(..checked_len);
    let mut checksum = bytes.slice(checked_len..);
    let computed = crc32c::crc32c(&frame);
    let stored = checksum.try_get_u32()?;
    if computed != stored {
        return invalid(format!("frame checksum mismatch: stored {stored:08x}, computed {computed:08x}"));
    }
    let kind = frame.try_get_u8()?;
    let length = frame.try_get_u32()?;
    if length as usize != frame.len() {
        return invalid(format!("the frame body has {} bytes, but declares {length}", frame.len()));
    }
    let body = frame.clone();
    let frame = match kind {
        BEGIN => read_begin(frame)?,
        ROWS => read_rows(frame)?,
        END => read_end(frame)?,
        _ => return invalid(format!("unknown frame kind {kind}: run consecutive releases")),
    };
    Ok((frame, body))
}

fn read_begin(mut body: Bytes) -> Result<Frame, FrameError> {
    if !body.starts_with(MAGIC) {
        return invalid("the snapshot magic is missing");
    }
    body.advance(MAGIC.len());
    let format = body.try_get_u16()?;
    if format != FORMAT {
        return invalid(format!(
            "snapshot format {format}, but this binary reads {FORMAT}: run consecutive releases"
        ));
    }

    let rows_format = body.try_get_u64()?;
    let level = Level(body.try_get_u32()?);
    let mut cluster = [0; 16];
    body.try_copy_to_slice(&mut cluster)?;
    let shard = body.try_get_u32()?;
    let applied = read_entry_id(&mut body)?;

    let mut sections = Vec::new();
    for _ in 0..body.try_get_u8()? {
        let section = read_section(&mut body)?;
        if sections.last().is_some_and(|last| *last >= section) {
            return invalid("the sections are out of order");
        }
        sections.push(section);
    }

    let membership = match body.try_get_u8()? {
        0 if body.is_empty() => None,
        1 => Some((read_entry_id(&mut body)?, body)),
        flag => return invalid(format!("invalid membership flag {flag}")),
    };

    Ok(Frame::Begin {
        origin: Origin {
            cluster: ClusterId::from_bytes(cluster),
            shard,
        },
        rows_format,
        header: SnapshotHeader {
            applied,
            level,
            membership,
        },
        sections,
    })
}

/// An unknown code comes from a newer release, and its rows must not be skipped.
fn read_section(body: &mut Bytes) -> Result<Keyspace, FrameError> {
    let code = body.try_get_u8()?;
    match Keyspace::from_code(code) {
        Some(section) => Ok(section),
        None => invalid(format!("unknown section {code} from a newer release: upgrade this member")),
    }
}

fn read_entry_id(body: &mut Bytes) -> Result<EntryId, FrameError> {
    Ok(EntryId {
        term: body.try_get_u64()?,
        index: body.try_get_u64()?,
    })
}

fn read_rows(mut body: Bytes) -> Result<Frame, FrameError> {
    let keyspace = read_section(&mut body)?;
    let count = body.try_get_u32()?;
    let mut rows = Vec::new();
    for _ in 0..count {
        let key = usize::from(body.try_get_u16()?);
        let value = body.try_get_u32()? as usize;
        if body.len() < key.saturating_add(value) {
            return invalid("a row is longer than its frame");
        }
        rows.push((body.split_to(key), body.split_to(value)));
    }
    if !body.is_empty() {
        return invalid(format!("{} trailing bytes after the rows", body.len()));
    }
    Ok(Frame::Rows { keyspace, rows })
}

fn read_end(mut body: Bytes) -> Result<Frame, FrameError> {
    let mut counts = RowCounts::new();
    for _ in 0..body.try_get_u8()? {
        counts.push((read_section(&mut body)?, body.try_get_u64()?));
    }
    let digest = body.try_get_u128()?;
    let drift = body.try_get_u128().unwrap_or(0);
    if !body.is_empty() {
        return invalid(format!("{} trailing bytes after the digest", body.len()));
    }
    Ok(Frame::End { counts, digest, drift })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGIN: Origin = Origin {
        cluster: ClusterId::from_bytes([7; 16]),
        shard: 3,
    };

    fn applied(index: u64) -> EntryId {
        EntryId { term: 5, index }
    }

    fn sealed(kind: u8, body: &[u8]) -> Vec<u8> {
        let mut frame = vec![kind, 0, 0, 0, u8::try_from(body.len()).unwrap()];
        frame.extend(body);
        let checksum = crc32c::crc32c(&frame);
        frame.extend(checksum.to_be_bytes());
        frame
    }

    fn parsed(bytes: Vec<u8>) -> Frame {
        read(&Bytes::from(bytes)).ok().unwrap().0
    }

    /// Members of different releases exchange these frames.
    #[test]
    fn frame_encoding_is_stable() {
        let header = SnapshotHeader {
            applied: applied(9),
            level: Level(2),
            membership: Some((applied(4), Bytes::from_static(b"members"))),
        };
        let mut body = b"KVSN\0\x02".to_vec();
        body.extend(2_u64.to_be_bytes());
        body.extend(2_u32.to_be_bytes());
        body.extend([7; 16]);
        body.extend(3_u32.to_be_bytes());
        body.extend([5_u64, 9].iter().flat_map(|number| number.to_be_bytes()));
        body.extend([3, 0, 3, 5, 1]);
        body.extend([5_u64, 4].iter().flat_map(|number| number.to_be_bytes()));
        body.extend(b"members");
        let golden = sealed(1, &body);
        let sections = vec![Keyspace::Meta, Keyspace::Records, Keyspace::Values];
        assert_eq!(begin(ORIGIN, &sections, &header).1, golden);
        let frame = Frame::Begin {
            origin: ORIGIN,
            rows_format: 2,
            sections,
            header,
        };
        assert_eq!(parsed(golden), frame);

        let mut builder = RowsBuilder::new(Keyspace::Records);
        builder.push(b"key", b"value");
        builder.push(b"l", b"");
        let golden = sealed(2, b"\x03\0\0\0\x02\0\x03\0\0\0\x05keyvalue\0\x01\0\0\0\0l");
        assert_eq!(builder.seal(), golden);
        let row = |key: &'static [u8], value: &'static [u8]| (Bytes::from_static(key), Bytes::from_static(value));
        let frame = Frame::Rows {
            keyspace: Keyspace::Records,
            rows: vec![row(b"key", b"value"), row(b"l", b"")],
        };
        assert_eq!(parsed(golden), frame);

        let mut body = b"\x02\0\0\0\0\0\0\0\0\x01\x05\0\0\0\0\0\0\0\x02".to_vec();
        body.extend(6_u128.to_be_bytes());
        let golden = sealed(3, &body);
        let counts = vec![(Keyspace::Meta, 1), (Keyspace::Values, 2)];
        assert_eq!(end(&counts, 6, 0), golden);
        let body = &golden[5..golden.len() - 4];
        assert_eq!(end(&counts, 6, 7), seal(END, &[body, &7_u128.to_be_bytes()].concat()));
        let frame = Frame::End {
            counts,
            digest: 6,
            drift: 0,
        };
        assert_eq!(parsed(golden), frame);
    }

    /// All cases have a valid checksum, as if the sender ran another release or had a bug.
    #[test]
    fn malformed_frames_are_refused() {
        for (kind, body, reason) in [
            (9, b"".as_slice(), "unknown frame kind 9"),
            (1, b"nothing", "magic is missing"),
            (1, b"KVSN\0\x01", "snapshot format 1"),
            (1, b"KVSN\0\x03", "snapshot format 3"),
            (1, b"KVSN\0\x02", "is truncated"),
            (2, b"\x63\0\0\0\0", "unknown section 99 from a newer release: upgrade this member"),
            (2, b"\x03\xff\xff\xff\xff", "is truncated"),
            (2, b"\x03\0\0\0\x01\0\x09\0\0\0\x09k", "longer than its frame"),
            (2, b"\x03\0\0\0\0left", "4 trailing bytes"),
            (3, b"\0", "is truncated"),
        ] {
            let Err(FrameError(found)) = read(&Bytes::from(sealed(kind, body))) else {
                panic!("{reason}: the frame was accepted");
            };
            assert!(found.contains(reason), "{found}");
        }
    }
}
