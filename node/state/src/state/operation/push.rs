//! Adds elements to a list.

use bytes::Bytes;

use super::{
    checks::{self, Condition, Ttl},
    key_slot::{Attrs, KeySlot},
    list_result::ListResult,
    op_time::OpTime,
    paged_list,
};
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::entries::refusal::{ApplyError, Refusal};
use crate::state::rows::{
    list::{self, List, ListEnd},
    record::{Header, Kind, ValueLocation},
};
use crate::state::tenants::Tenant;

/// Adds elements to one end of a list in order, creating the list if absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Push {
    pub key: String,
    /// A JSON array of strings, as sent.
    pub values: Bytes,
    pub end: ListEnd,
    /// The default keeps the current expiry, or uses the tenant's default for a new record.
    pub ttl: Ttl,
    pub condition: Condition,
}

message!(Push {
    1 = key,
    2 = values,
    3 = end,
    4 = ttl,
    5 = condition,
});

impl Push {
    pub(super) fn apply(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<ListResult, ApplyError> {
        let limits = &tenant.config.limits;
        checks::sizes(limits, &self.key, &[])?;
        let slot = KeySlot::load(batch, time, tenant, self.key)?;
        slot.check(self.condition)?;
        if let Some(live) = slot.live()
            && let (Kind::List, Some(paged)) = (live.kind, live.paged())
        {
            if self.ttl == Ttl::Default && list::charge(&self.values) == Some(0) {
                return Ok(ListResult::new(Header::clone(live), Bytes::new(), false));
            }
            let expires_at_ms = slot.expiry(self.ttl)?;
            let edit = paged_list::push(batch, tenant, paged, self.end, &self.values)?;
            let header = slot.write_paged(batch, edit, Attrs::of(live), expires_at_ms)?;
            return Ok(ListResult::new(header, Bytes::new(), true));
        }
        let (list, content_type, metadata) = match slot.live() {
            None => (List::default(), None, Vec::new()),
            Some(live) => match &live.value {
                ValueLocation::List(list) => (list.clone(), live.content_type.clone(), live.metadata.clone()),
                _ => return Err(Refusal::KindMismatch { found: live.kind }.into()),
            },
        };
        let projected = project(&list, &self.values).ok_or(Refusal::NotAList)?;
        if let Some(live) = slot.live()
            && self.ttl == Ttl::Default
            && projected.count == list.count
        {
            return Ok(ListResult::new(Header::clone(live), Bytes::new(), false));
        }
        let expires_at_ms = slot.expiry(self.ttl)?;
        // Check before reading any row, so that a refused push costs no member a read.
        checks::list(limits, &projected)?;
        let (edited, is_list) = batch.edit_list(tenant.id, list, |edit| edit.push_all(self.end, &self.values))?;
        if !is_list {
            return Err(Refusal::NotAList.into());
        }
        checks::list(limits, &edited.list)?;
        let attrs = Attrs {
            kind: Kind::List,
            content_type,
            metadata,
        };
        let header = slot.write_list(batch, edited, attrs, expires_at_ms)?;
        Ok(ListResult::new(header, Bytes::new(), true))
    }
}

/// Returns the list with its count and charge increased by `values`, for limit checks. `None` if `values` is not an array of strings.
fn project(list: &List, values: &[u8]) -> Option<List> {
    let mut projected = list.clone();
    list::for_each(values, |element| projected.count_element(element)).ok()?;
    Some(projected)
}
