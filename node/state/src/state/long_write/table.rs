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
}

message!(LongWrite { 1 = id, 2 = tenant, 3 = at_ms, 4 = first, 5 = end, 6 = phase });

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
}
