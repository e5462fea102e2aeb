//! Writes the header of a paged collection with the pages that the proposer has changed. The pages are not parsed.

use kvfleet_api::tenant::TenantLimits;

use super::{
    checks::{self, Condition, Ttl},
    key_slot::{Attrs, KeySlot, PagedEdit, PutResult},
    op_time::OpTime,
};
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::entries::refusal::{ApplyError, Refusal};
use crate::state::rows::{
    pages::{PageWrite, Paged, is_draft_key},
    record::{Kind, charge},
};
use crate::state::tenants::Tenant;

/// Creates or changes a paged collection, or moves one to this key. The first six fields are those of a put.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutPaged {
    pub key: String,
    pub kind: Kind,
    pub content_type: Option<String>,
    pub metadata: Vec<(String, String)>,
    pub ttl: Ttl,
    pub condition: Condition,
    /// The id 0 creates a collection, whose id is the revision in the result. Any other id needs an owner at the start of the write.
    pub paged: Paged,
    pub pages: Vec<PageWrite>,
    /// The bytes that the operation adds to the collection. With 0, neither the storage quota nor a full disk refuses it.
    pub growth: u64,
}

message!(PutPaged {
    1 = key,
    2 = kind,
    3 = content_type,
    4 = metadata,
    5 = ttl,
    6 = condition,
    7 = paged,
    8 = pages,
    9 = growth,
});

impl PutPaged {
    /// Returns the bytes that the operation may add to the tenant's usage.
    pub(super) fn charge(&self) -> u64 {
        charge(&self.key, self.growth, &self.metadata)
    }

    pub(super) fn check_sizes(&self, limits: &TenantLimits) -> Result<(), Refusal> {
        checks::sizes(limits, if is_draft_key(&self.key) { "" } else { &self.key }, &self.metadata)
    }

    pub(super) fn apply(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<PutResult, ApplyError> {
        let limits = &tenant.config.limits;
        let sizes = self.check_sizes(limits);
        let expires_at_ms = match self.ttl {
            Ttl::At(at_ms) if is_draft_key(&self.key) => Some(at_ms.max(time.now_ms.saturating_add(1))),
            ttl => checks::expiry(ttl, time.now_ms, limits)?,
        };
        let slot = KeySlot::load(batch, time, tenant, self.key)?;
        slot.check(self.condition)?;
        let live = slot.live();
        // A queue still drains after the limits for its key or its metadata were lowered.
        if self.growth > 0 || live.is_none_or(|live| live.metadata != self.metadata) {
            sizes?;
        }
        if self.paged.id != 0 {
            let is_owner = live.and_then(|live| live.paged()).is_some_and(|old| old.id == self.paged.id);
            if !is_owner && !batch.may_adopt(tenant.id, self.paged.id)? {
                let current = live.map_or(0, |live| live.revision);
                return Err(Refusal::PreconditionFailed { current }.into());
            }
            batch.charge_pages(self.pages.len())?;
        }
        let edit = PagedEdit {
            paged: self.paged,
            pages: self.pages,
            growth: self.growth,
        };
        let attrs = Attrs {
            kind: self.kind,
            content_type: self.content_type,
            metadata: self.metadata,
        };
        let header = slot.write_paged(batch, edit, attrs, expires_at_ms)?;
        Ok(slot.put_result(&header))
    }
}
