//! Removes elements from a list.

use bytes::Bytes;

use super::{
    checks::{Condition, Ttl},
    key_slot::{Attrs, KeySlot},
    list_result::ListResult,
    op_time::OpTime,
    paged_list,
};
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::entries::refusal::{ApplyError, Refusal};
use crate::state::rows::{
    list::ListEnd,
    record::{Header, Kind, ValueLocation},
};
use crate::state::tenants::Tenant;

/// Removes up to `count` elements from one end of a list. The list still exists when it is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pop {
    pub key: String,
    pub count: u32,
    pub end: ListEnd,
    /// The default keeps the current expiry.
    pub ttl: Ttl,
    pub condition: Condition,
}

message!(Pop {
    1 = key,
    2 = count,
    3 = end,
    4 = ttl,
    5 = condition,
});

impl Pop {
    /// Maximum elements per pop. Each may cost a row read.
    pub const MAX_COUNT: u32 = 1_000;

    /// A pop from an empty list without a new TTL changes nothing and consumes no revision.
    pub(super) fn apply(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<ListResult, ApplyError> {
        let slot = KeySlot::load(batch, time, tenant, self.key)?;
        slot.check(self.condition)?;
        let Some(live) = slot.live() else {
            return Err(Refusal::KeyNotFound.into());
        };

        let count = self.count.min(Pop::MAX_COUNT);
        if let (Kind::List, Some(paged)) = (live.kind, live.paged()) {
            if paged.count == 0 && self.ttl == Ttl::Default {
                return Ok(ListResult::new(Header::clone(live), Bytes::new(), false));
            }
            let expires_at_ms = slot.expiry(self.ttl)?;
            let (edit, popped) = paged_list::pop(batch, tenant, paged, self.end, count)?;
            let header = slot.write_paged(batch, edit, Attrs::of(live), expires_at_ms)?;
            return Ok(ListResult::new(header, popped, true));
        }

        let ValueLocation::List(list) = &live.value else {
            return Err(Refusal::KindMismatch { found: live.kind }.into());
        };
        if list.count == 0 && self.ttl == Ttl::Default {
            return Ok(ListResult::new(Header::clone(live), Bytes::new(), false));
        }
        let old = list.clone();
        let attrs = Attrs::of(live);
        let expires_at_ms = slot.expiry(self.ttl)?;

        let budget = batch.charge_pop(count)?;
        let (edited, popped) = batch.edit_list(tenant.id, old, |edit| {
            let mut popped = Vec::new();
            for _ in 0..count {
                let Some(element) = edit.pop(self.end)? else { break };
                if popped.len() as u64 > budget {
                    break;
                }
                if !popped.is_empty() {
                    popped.push(b',');
                }
                popped.extend_from_slice(&element);
            }
            Ok(popped)
        })?;
        batch.charge_popped(popped.len() as u64)?;

        let header = slot.write_list(batch, edited, attrs, expires_at_ms)?;
        Ok(ListResult::new(header, popped.into(), true))
    }
}
