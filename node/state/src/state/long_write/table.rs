//! The stored progress of a long write.

use crate::state::codec::numbered::{choice, message};
use crate::state::tenants::TenantId;

/// The storage id of the journal's rows. No tenant has it.
pub(crate) const JOURNAL: TenantId = TenantId(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LongWrite {
    pub id: u64,
    /// The storage id of the locked tenant.
    pub tenant: TenantId,
    /// The time of `Begin`. A record that expires later counts as present for the whole write.
    pub(crate) at_ms: u64,
    /// The journal has the slices `first..end`.
    pub(crate) first: u64,
    pub(crate) end: u64,
    pub(crate) phase: Phase,
    /// The [`Slice::disk_bytes`](super::slice::Slice::disk_bytes) of the journal's slices. Slices that were staged below feature level 10
    /// are not counted.
    pub(crate) bytes: u64,
}

message!(LongWrite { 1 = id, 2 = tenant, 3 = at_ms, 4 = first, 5 = end, 6 = phase, 7 = bytes });

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Staging,
    Sealed,
    Aborted,
}

choice!("phase of a long write", Phase or Staging { 1 = Sealed, 2 = Aborted });

impl LongWrite {
    /// Whether the write is committed. The tenant's records may then have only a part of it.
    pub fn is_sealed(&self) -> bool {
        self.phase == Phase::Sealed
    }

    /// The disk space that the slices in the journal will take when they are applied.
    pub fn pending_bytes(&self) -> u64 {
        if self.phase == Phase::Aborted { 0 } else { self.bytes }
    }
}
