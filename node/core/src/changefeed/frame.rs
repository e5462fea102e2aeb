//! Frame encoding for changes and for the mark that ends a batch (docs/internals/formats.md, "History"). The fixed-length header has its own
//! checksum, so a reader can skip other tenants' frames without reading their bodies.

use std::{convert::Infallible, sync::Arc};

use bytes::{Buf, BufMut, Bytes};

use super::footer::Position;
use crate::state::{Change, ChangeBatch, ChangeKind, TenantId};

pub(super) const HEADER_BYTES: usize = 40;
/// Values up to this length are copied into the write buffer. Longer ones are written directly.
const MAX_COPY_BYTES: usize = 32 << 10;

const MARK: u8 = 0;
const PUT: u8 = 1;
const DELETE: u8 = 2;
const EXPIRE: u8 = 3;
const EVICT: u8 = 4;
/// The put's value is stored separately from the record's row.
const HAS_VALUE: u8 = 1;
/// The put overwrote an expired record. Readers ignore flags that they do not know.
const REPLACES_EXPIRED: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    /// `None` for a mark.
    pub(super) kind: Option<ChangeKind>,
    flags: u8,
    key_len: u16,
    header_len: u32,
    value_len: u32,
    pub(super) tenant: TenantId,
    /// For a mark, the state's revision after the batch.
    pub(super) revision: u64,
    pub(super) time_ms: u64,
    crc: u32,
}

impl FrameHeader {
    /// Returns `None` if the header is truncated or invalid.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<FrameHeader> {
        if bytes.len() < HEADER_BYTES {
            return None;
        }
        let checksum = bytes.get_u32();
        if crc32c::crc32c(bytes) != checksum {
            return None;
        }
        let crc = bytes.get_u32();
        let kind = match bytes.get_u8() {
            MARK => None,
            PUT => Some(ChangeKind::Put),
            DELETE => Some(ChangeKind::Delete),
            EXPIRE => Some(ChangeKind::Expire),
            EVICT => Some(ChangeKind::Evict),
            _ => return None,
        };
        Some(FrameHeader {
            kind,
            flags: bytes.get_u8(),
            key_len: bytes.get_u16(),
            header_len: bytes.get_u32(),
            value_len: bytes.get_u32(),
            tenant: TenantId(bytes.get_u32()),
            revision: bytes.get_u64(),
            time_ms: bytes.get_u64(),
            crc,
        })
    }

    fn encode(&self, mut out: impl BufMut) {
        let mut fields = [0_u8; HEADER_BYTES - size_of::<u32>()];
        let mut header = fields.as_mut_slice();
        header.put_u32(self.crc);
        header.put_u8(match self.kind {
            None => MARK,
            Some(ChangeKind::Put) => PUT,
            Some(ChangeKind::Delete) => DELETE,
            Some(ChangeKind::Expire) => EXPIRE,
            Some(ChangeKind::Evict) => EVICT,
        });
        header.put_u8(self.flags);
        header.put_u16(self.key_len);
        header.put_u32(self.header_len);
        header.put_u32(self.value_len);
        header.put_u32(self.tenant.0);
        header.put_u64(self.revision);
        header.put_u64(self.time_ms);
        out.put_u32(crc32c::crc32c(&fields));
        out.put_slice(&fields);
    }

    pub(super) fn position(&self) -> Position {
        Position {
            revision: self.revision,
            time_ms: self.time_ms,
        }
    }

    pub(super) fn body_len(&self) -> u64 {
        u64::from(self.key_len) + u64::from(self.header_len) + u64::from(self.value_len)
    }

    /// Verifies the body's checksum.
    pub(super) fn matches_body(&self, body: &[u8]) -> bool {
        crc32c::crc32c(body) == self.crc
    }

    /// Decodes a change from a body that has passed [`FrameHeader::matches_body`].
    pub(super) fn decode_change(&self, kind: ChangeKind, mut body: Bytes) -> Option<Change> {
        let key = body.split_to(usize::from(self.key_len));
        let header = body.split_to(usize::try_from(self.header_len).ok()?);
        Some(Change {
            tenant: self.tenant,
            key: Arc::from(std::str::from_utf8(&key).ok()?),
            revision: self.revision,
            time_ms: self.time_ms,
            kind,
            header,
            value: (self.flags & HAS_VALUE != 0).then_some(body),
            replaces_expired: self.flags & REPLACES_EXPIRED != 0,
        })
    }
}

/// Decodes a mark's body: the revision before its batch.
pub(super) fn mark_start(mut mark: &[u8]) -> Option<u64> {
    (mark.len() >= 8).then(|| mark.get_u64())
}

/// Returns the length of a change's frame.
pub(super) fn encoded_len(change: &Change) -> u64 {
    HEADER_BYTES as u64 + change.bytes()
}

/// Encodes a batch for transfer to another member.
pub(crate) fn encode_batch(changes: &ChangeBatch) -> Bytes {
    let mut encoded = Vec::new();
    let mut buffer = Vec::new();
    let written = write(changes, &mut buffer, |chunk| {
        encoded.extend_from_slice(chunk);
        Ok::<_, Infallible>(())
    });
    match written {
        Ok(()) => encoded.into(),
        Err(never) => match never {},
    }
}

/// Decodes the output of `encode_batch`. Returns `None` if it is invalid.
pub(crate) fn decode_batch(mut bytes: Bytes) -> Option<ChangeBatch> {
    let mut changes = Vec::new();
    loop {
        let header = FrameHeader::decode(bytes.get(..HEADER_BYTES)?)?;
        let length = usize::try_from(header.body_len()).ok()?;
        bytes.advance(HEADER_BYTES);
        let body = (bytes.len() >= length).then(|| bytes.split_to(length))?;
        if !header.matches_body(&body) {
            return None;
        }
        match header.kind {
            Some(kind) => changes.push(header.decode_change(kind, body)?),
            None => {
                return Some(ChangeBatch {
                    before: mark_start(&body)?,
                    after: header.revision,
                    time_ms: header.time_ms,
                    changes,
                    deleted_tenants: Vec::new(),
                });
            }
        }
    }
}

/// Appends an existing frame unchanged.
pub(super) fn write_frame(header: &FrameHeader, body: &[u8], out: &mut Vec<u8>) {
    header.encode(&mut *out);
    out.extend_from_slice(body);
}

/// Appends the mark for a batch that follows revision `before`.
pub(super) fn write_mark(before: u64, end: Position, out: &mut Vec<u8>) {
    let before = before.to_be_bytes();
    let mark = FrameHeader {
        kind: None,
        flags: 0,
        key_len: 0,
        header_len: 8,
        value_len: 0,
        tenant: TenantId(0),
        revision: end.revision,
        time_ms: end.time_ms,
        crc: crc32c::crc32c(&before),
    };
    mark.encode(&mut *out);
    out.extend_from_slice(&before);
}

/// Passes the frames of a batch to `write` in chunks, using `buffer` as scratch space.
pub(super) fn write<E>(changes: &ChangeBatch, buffer: &mut Vec<u8>, mut write: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
    buffer.clear();
    for change in &changes.changes {
        let value = change.value.as_deref().unwrap_or_default();
        let start = buffer.len();
        buffer.extend_from_slice(&[0; HEADER_BYTES]);
        buffer.extend_from_slice(change.key.as_bytes());
        buffer.extend_from_slice(&change.header);
        let (reserved, body) = buffer.split_at_mut(start).1.split_at_mut(HEADER_BYTES);
        // Checksumming the copy takes one call for most changes.
        let crc = change
            .value
            .iter()
            .fold(crc32c::crc32c(body), |crc, value| crc32c::crc32c_append(crc, value));
        // Keys are at most 8,192 bytes long, and values 8 MiB.
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let header = FrameHeader {
            kind: Some(change.kind),
            flags: change.value.as_ref().map_or(0, |_| HAS_VALUE) | if change.replaces_expired { REPLACES_EXPIRED } else { 0 },
            key_len: u16::try_from(change.key.len()).unwrap_or(u16::MAX),
            header_len: length(&change.header),
            value_len: length(value),
            tenant: change.tenant,
            revision: change.revision,
            time_ms: change.time_ms,
            crc,
        };
        header.encode(reserved);
        if value.len() <= MAX_COPY_BYTES {
            buffer.extend_from_slice(value);
        }
        if buffer.len() + value.len() > MAX_COPY_BYTES {
            write(buffer)?;
            buffer.clear();
        }
        if value.len() > MAX_COPY_BYTES {
            write(value)?;
        }
    }
    let end = Position {
        revision: changes.after,
        time_ms: changes.time_ms,
    };
    write_mark(changes.before, end, buffer);
    write(buffer)
}
