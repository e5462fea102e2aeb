//! The bytes of a change in a file, and of the mark that ends a batch (docs/formats.md, "History"). In: a change. Out: a head of fixed length
//! with a checksum of its own, so that a reader passes what is another tenant's without reading it, and a body.

use std::{convert::Infallible, sync::Arc};

use bytes::{Buf, BufMut, Bytes};

use super::contents::Moment;
use crate::state::{Change, ChangeKind, Changes, TenantId};

/// The bytes of a head.
pub(super) const HEAD: usize = 40;
/// Of a body that is copied with others before it is written; a longer value is written from where it is.
const SMALL: usize = 32 << 10;

const MARK: u8 = 0;
const PUT: u8 = 1;
const DELETE: u8 = 2;
const EXPIRE: u8 = 3;
const EVICT: u8 = 4;
/// The put has a value that lies apart.
const HAS_VALUE: u8 = 1;
/// The put overwrote an expired record. Readers ignore flags that they do not know.
const REPLACES_EXPIRED: u8 = 2;

/// What a frame is, and how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    /// None: a mark.
    pub(super) kind: Option<ChangeKind>,
    flags: u8,
    key: u16,
    header: u32,
    value: u32,
    pub(super) tenant: TenantId,
    /// Of a mark: that of the state with the batch.
    pub(super) revision: u64,
    pub(super) time_ms: u64,
    crc: u32,
}

impl Head {
    /// The head that these bytes are; none when they are none.
    pub(super) fn read(mut bytes: &[u8]) -> Option<Head> {
        if bytes.len() < HEAD {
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
        Some(Head {
            kind,
            flags: bytes.get_u8(),
            key: bytes.get_u16(),
            header: bytes.get_u32(),
            value: bytes.get_u32(),
            tenant: TenantId(bytes.get_u32()),
            revision: bytes.get_u64(),
            time_ms: bytes.get_u64(),
            crc,
        })
    }

    fn write(&self, into: &mut Vec<u8>) {
        let mut head = Vec::with_capacity(HEAD);
        head.put_u32(self.crc);
        head.put_u8(match self.kind {
            None => MARK,
            Some(ChangeKind::Put) => PUT,
            Some(ChangeKind::Delete) => DELETE,
            Some(ChangeKind::Expire) => EXPIRE,
            Some(ChangeKind::Evict) => EVICT,
        });
        head.put_u8(self.flags);
        head.put_u16(self.key);
        head.put_u32(self.header);
        head.put_u32(self.value);
        head.put_u32(self.tenant.0);
        head.put_u64(self.revision);
        head.put_u64(self.time_ms);
        into.put_u32(crc32c::crc32c(&head));
        into.extend_from_slice(&head);
    }

    /// When it was.
    pub(super) fn moment(&self) -> Moment {
        Moment {
            revision: self.revision,
            time_ms: self.time_ms,
        }
    }

    /// The bytes behind the head.
    pub(super) fn body(&self) -> u64 {
        u64::from(self.key) + u64::from(self.header) + u64::from(self.value)
    }

    /// Whether this is the body that was written with the head.
    pub(super) fn is_of(&self, body: &[u8]) -> bool {
        crc32c::crc32c(body) == self.crc
    }

    /// The change, of a body that [`Head::is_of`].
    pub(super) fn change(&self, kind: ChangeKind, mut body: Bytes) -> Option<Change> {
        let key = body.split_to(usize::from(self.key));
        let header = body.split_to(usize::try_from(self.header).ok()?);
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

/// The revision before a batch, as its mark says.
pub(super) fn before(mut mark: &[u8]) -> Option<u64> {
    (mark.len() >= 8).then(|| mark.get_u64())
}

/// The bytes of a change's frame.
pub(super) fn length(change: &Change) -> u64 {
    HEAD as u64 + change.bytes()
}

/// A batch in one piece, for another member.
pub(crate) fn pack(changes: &Changes) -> Bytes {
    let (mut packed, mut spare) = (Vec::new(), Vec::new());
    let written = write(changes, &mut spare, |piece| {
        packed.extend_from_slice(piece);
        Ok::<_, Infallible>(())
    });
    match written {
        Ok(()) => packed.into(),
        Err(never) => match never {},
    }
}

/// The batch that was packed; none when this is none.
pub(crate) fn unpack(mut bytes: Bytes) -> Option<Changes> {
    let mut list = Vec::new();
    loop {
        let head = Head::read(bytes.get(..HEAD)?)?;
        let length = usize::try_from(head.body()).ok()?;
        bytes.advance(HEAD);
        let body = (bytes.len() >= length).then(|| bytes.split_to(length))?;
        if !head.is_of(&body) {
            return None;
        }
        match head.kind {
            Some(kind) => list.push(head.change(kind, body)?),
            None => {
                return Some(Changes {
                    before: before(&body)?,
                    after: head.revision,
                    time_ms: head.time_ms,
                    list,
                    deleted: Vec::new(),
                });
            }
        }
    }
}

/// The same frame again.
pub(super) fn copy(head: &Head, body: &[u8], into: &mut Vec<u8>) {
    head.write(into);
    into.extend_from_slice(body);
}

/// The end of a batch that lies behind the revision `before`.
pub(super) fn mark(before: u64, end: Moment, into: &mut Vec<u8>) {
    let before = before.to_be_bytes();
    let mark = Head {
        kind: None,
        flags: 0,
        key: 0,
        header: 8,
        value: 0,
        tenant: TenantId(0),
        revision: end.revision,
        time_ms: end.time_ms,
        crc: crc32c::crc32c(&before),
    };
    mark.write(into);
    into.extend_from_slice(&before);
}

/// Gives the frames of a batch to `write`, in pieces. `spare` is memory for them.
pub(super) fn write<E>(changes: &Changes, spare: &mut Vec<u8>, mut write: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
    spare.clear();
    for change in &changes.list {
        let value = change.value.as_deref().unwrap_or_default();
        let crc = crc32c::crc32c(change.key.as_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, &change.header), value);
        // A key has 2,048 bytes at most, a value 8 MiB.
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let head = Head {
            kind: Some(change.kind),
            flags: change.value.as_ref().map_or(0, |_| HAS_VALUE) | if change.replaces_expired { REPLACES_EXPIRED } else { 0 },
            key: u16::try_from(change.key.len()).unwrap_or(u16::MAX),
            header: length(&change.header),
            value: length(value),
            tenant: change.tenant,
            revision: change.revision,
            time_ms: change.time_ms,
            crc,
        };
        head.write(spare);
        spare.extend_from_slice(change.key.as_bytes());
        spare.extend_from_slice(&change.header);
        if value.len() <= SMALL {
            spare.extend_from_slice(value);
        }
        if spare.len() + value.len() > SMALL {
            write(spare)?;
            spare.clear();
        }
        if value.len() > SMALL {
            write(value)?;
        }
    }
    let end = Moment {
        revision: changes.after,
        time_ms: changes.time_ms,
    };
    mark(changes.before, end, spare);
    write(spare)
}
