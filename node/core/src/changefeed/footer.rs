//! The footer of a sealed segment: a per-tenant summary that startup reads instead of the frames. The format is in docs/internals/formats.md,
//! "History".

use bytes::{Buf, BufMut};

use crate::state::TenantId;

const MAGIC: &[u8; 8] = b"kvfl-end";
/// Length of the trailer at the end of the file, which holds the footer's offset.
pub(super) const TRAILER_BYTES: usize = 36;

/// A position in the change history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) revision: u64,
    pub(super) time_ms: u64,
}

/// One tenant's changes in one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    /// The start revision of the segment that the changes were written to.
    pub(super) segment_start: u64,
    /// Total length of the frames.
    pub(super) bytes: u64,
    /// The last change.
    pub(super) last: Position,
}

/// A summary of a segment up to the position `through`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Footer {
    pub(super) through: Position,
    pub(super) extents: Vec<(TenantId, Extent)>,
    /// The last dropped change of each tenant. Its history up to there is incomplete.
    pub(super) gaps: Vec<(TenantId, Position)>,
}

impl Footer {
    /// Encodes the footer of a segment whose frames end at `offset`.
    pub(super) fn encode(&self, offset: u64) -> Vec<u8> {
        let count = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
        let mut bytes = Vec::with_capacity(8 + 28 * self.extents.len() + 20 * self.gaps.len() + TRAILER_BYTES);
        bytes.put_u32(count(self.extents.len()));
        bytes.put_u32(count(self.gaps.len()));
        for (tenant, extent) in &self.extents {
            bytes.put_u32(tenant.0);
            bytes.put_u64(extent.bytes);
            put_position(&mut bytes, extent.last);
        }
        for (tenant, gap) in &self.gaps {
            bytes.put_u32(tenant.0);
            put_position(&mut bytes, *gap);
        }
        bytes.put_u64(offset);
        put_position(&mut bytes, self.through);
        let checksum = crc32c::crc32c(&bytes);
        bytes.put_u32(checksum);
        bytes.put_slice(MAGIC);
        bytes
    }

    /// Reads the footer's offset from the last bytes of a file. Returns `None` if the file has no footer.
    pub(super) fn offset(mut trailer: &[u8]) -> Option<u64> {
        (trailer.len() == TRAILER_BYTES && trailer.ends_with(MAGIC)).then(|| trailer.get_u64())
    }

    /// Decodes the footer of the segment that starts at revision `segment_start`. Returns `None` if it is invalid.
    pub(super) fn decode(bytes: &[u8], segment_start: u64) -> Option<Footer> {
        let (content, mut checksum) = bytes
            .strip_suffix(MAGIC)?
            .split_last_chunk::<4>()
            .map(|(content, checksum)| (content, &checksum[..]))?;
        if crc32c::crc32c(content) != checksum.get_u32() {
            return None;
        }
        let mut fields = content;
        let extents = fields.try_get_u32().ok()?;
        let gaps = fields.try_get_u32().ok()?;
        let extent = |fields: &mut &[u8]| {
            let tenant = TenantId(fields.try_get_u32().ok()?);
            let bytes = fields.try_get_u64().ok()?;
            let last = get_position(fields)?;
            Some((
                tenant,
                Extent {
                    segment_start,
                    bytes,
                    last,
                },
            ))
        };
        let gap = |fields: &mut &[u8]| Some((TenantId(fields.try_get_u32().ok()?), get_position(fields)?));
        let extents = (0..extents).map(|_| extent(&mut fields)).collect::<Option<_>>()?;
        let gaps = (0..gaps).map(|_| gap(&mut fields)).collect::<Option<_>>()?;
        fields.try_get_u64().ok()?;
        let through = get_position(&mut fields)?;
        Some(Footer { through, extents, gaps })
    }
}

fn put_position(bytes: &mut Vec<u8>, position: Position) {
    bytes.put_u64(position.revision);
    bytes.put_u64(position.time_ms);
}

fn get_position(bytes: &mut &[u8]) -> Option<Position> {
    Some(Position {
        revision: bytes.try_get_u64().ok()?,
        time_ms: bytes.try_get_u64().ok()?,
    })
}
