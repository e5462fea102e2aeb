//! Deletes one record.

use super::{checks::Condition, key_slot::KeySlot, op_time::OpTime};
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::entries::refusal::ApplyError;
use crate::state::tenants::Tenant;

/// Deletes a record if it exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delete {
    pub key: String,
    pub condition: Condition,
}

message!(Delete { 1 = key, 2 = condition });

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeleteResult {
    /// The revision of the deletion, or `None` if there was nothing to delete.
    pub revision: Option<u64>,
}

message!(DeleteResult { 1 = revision });

impl Delete {
    /// Deleting an absent or expired record is invisible to readers and returns no revision.
    pub(super) fn apply(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<DeleteResult, ApplyError> {
        let slot = KeySlot::load(batch, time, tenant, self.key)?;
        slot.check(self.condition)?;
        let revision = slot.delete(batch)?;
        Ok(DeleteResult { revision })
    }
}
