//! What a finished file has of each tenant, written behind its frames (docs/formats.md, "History"): a start reads this and not the frames. In:
//! parts and gaps. Out: bytes, and back. Absent: frames (`frame`), and the files (`segment`).

use bytes::{Buf, BufMut};

use crate::state::TenantId;

const MAGIC: &[u8; 8] = b"kvfl-end";
/// The bytes at the very end, which say where the contents begin.
pub(super) const TAIL: usize = 36;

/// A place in the order of all changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    pub(super) revision: u64,
    pub(super) time_ms: u64,
}

/// What a file has of a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Part {
    /// The revision with which the file begins that it was written to.
    pub(super) first: u64,
    /// Of its frames.
    pub(super) bytes: u64,
    /// Its last change.
    pub(super) last: Moment,
}

/// All of it, up to a moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) through: Moment,
    pub(super) parts: Vec<(TenantId, Part)>,
    /// The last change of a tenant that was taken out: those before it are not all there.
    pub(super) gaps: Vec<(TenantId, Moment)>,
}

impl Contents {
    /// The bytes behind the frames of a file, which end at this offset.
    pub(super) fn encode(&self, offset: u64) -> Vec<u8> {
        let count = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
        let mut bytes = Vec::with_capacity(8 + 28 * self.parts.len() + 20 * self.gaps.len() + TAIL);
        bytes.put_u32(count(self.parts.len()));
        bytes.put_u32(count(self.gaps.len()));
        for (tenant, part) in &self.parts {
            bytes.put_u32(tenant.0);
            bytes.put_u64(part.bytes);
            put(&mut bytes, part.last);
        }
        for (tenant, gap) in &self.gaps {
            bytes.put_u32(tenant.0);
            put(&mut bytes, *gap);
        }
        bytes.put_u64(offset);
        put(&mut bytes, self.through);
        let checksum = crc32c::crc32c(&bytes);
        bytes.put_u32(checksum);
        bytes.put_slice(MAGIC);
        bytes
    }

    /// Where the contents begin, by the last bytes of a file; none when it has none.
    pub(super) fn offset(mut tail: &[u8]) -> Option<u64> {
        (tail.len() == TAIL && tail.ends_with(MAGIC)).then(|| tail.get_u64())
    }

    /// The contents that these bytes are, of a file that begins with this revision; none when they are none.
    pub(super) fn decode(bytes: &[u8], first: u64) -> Option<Contents> {
        let (content, mut checksum) = bytes
            .strip_suffix(MAGIC)?
            .split_last_chunk::<4>()
            .map(|(content, checksum)| (content, &checksum[..]))?;
        if crc32c::crc32c(content) != checksum.get_u32() {
            return None;
        }
        let mut fields = content;
        let (parts, gaps) = (fields.try_get_u32().ok()?, fields.try_get_u32().ok()?);
        let part = |fields: &mut &[u8]| {
            let tenant = TenantId(fields.try_get_u32().ok()?);
            let bytes = fields.try_get_u64().ok()?;
            let last = take(fields)?;
            Some((tenant, Part { first, bytes, last }))
        };
        let gap = |fields: &mut &[u8]| Some((TenantId(fields.try_get_u32().ok()?), take(fields)?));
        let parts = (0..parts).map(|_| part(&mut fields)).collect::<Option<_>>()?;
        let gaps = (0..gaps).map(|_| gap(&mut fields)).collect::<Option<_>>()?;
        fields.try_get_u64().ok()?;
        let through = take(&mut fields)?;
        Some(Contents { through, parts, gaps })
    }
}

fn put(bytes: &mut Vec<u8>, moment: Moment) {
    bytes.put_u64(moment.revision);
    bytes.put_u64(moment.time_ms);
}

fn take(bytes: &mut &[u8]) -> Option<Moment> {
    Some(Moment {
        revision: bytes.try_get_u64().ok()?,
        time_ms: bytes.try_get_u64().ok()?,
    })
}
