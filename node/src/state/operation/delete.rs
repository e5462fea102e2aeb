//! Deletes one record.

use super::checks::Condition;
use super::key_slot::KeySlot;
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::op_time::OpTime;
use crate::state::refusal::ApplyError;
use crate::state::tenants::Tenant;

/// Deletes one record, if it is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delete {
    /// Which.
    pub key: String,
    /// What must hold before.
    pub condition: Condition,
}

message!(Delete { 1 = key, 2 = condition });

/// A record that is absent now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeleteResult {
    /// The revision that this took; none when there was nothing to delete.
    pub revision: Option<u64>,
}

message!(DeleteResult { 1 = revision });

impl Delete {
    /// A record that is absent or expired is no change that a reader sees: it takes no revision.
    pub(super) fn apply(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<DeleteResult, ApplyError> {
        let slot = KeySlot::load(batch, time, tenant, self.key)?;
        slot.check(self.condition)?;
        let revision = slot.delete(batch)?;
        Ok(DeleteResult { revision })
    }
}
