//! Adds elements to a list.

use bytes::Bytes;

use super::{
    checks::{self, Condition, Ttl},
    key_slot::KeySlot,
    list_result::ListResult,
};
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::list::{self, List, ListEnd};
use crate::state::op_time::OpTime;
use crate::state::record::{Header, Kind, ValueLocation};
use crate::state::refusal::{ApplyError, Refusal};
use crate::state::tenants::Tenant;

/// Adds elements to a list, one after the other, and makes the list where there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Push {
    /// Which.
    pub key: String,
    /// What is added: a JSON array of strings, as sent.
    pub values: Bytes,
    /// Where.
    pub end: ListEnd,
    /// How long it lives; the default = as it does now, or, when it is made, as the tenant's records do.
    pub ttl: Ttl,
    /// What must hold before.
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
        let (list, content_type, metadata) = match slot.live() {
            None => (List::default(), None, Vec::new()),
            Some(live) => match &live.value {
                ValueLocation::List(list) => (list.clone(), live.content_type.clone(), live.metadata.clone()),
                _ => return Err(Refusal::KindMismatch { found: live.kind }.into()),
            },
        };
        let projected = project(&list, &self.values).ok_or(Refusal::NotAList)?;
        if let Some(live) = slot.live().filter(|_| self.ttl == Ttl::Default && projected.count == list.count) {
            return Ok(ListResult::new(Header::clone(live), Bytes::new(), false));
        }
        let expires_at_ms = slot.expiry(self.ttl)?;
        // Before a row is read: what is refused all the same costs no member a read.
        checks::list(limits, &projected)?;
        let (edited, is_list) = batch.edit_list(tenant.id, list, |edit| edit.push_all(self.end, &self.values))?;
        if !is_list {
            return Err(Refusal::NotAList.into());
        }
        checks::list(limits, &edited.list)?;
        let header = slot.write_list(batch, edited, (Kind::List, content_type, metadata), expires_at_ms)?;
        Ok(ListResult::new(header, Bytes::new(), true))
    }
}

/// How long the list is with these elements, as far as its limits ask; none when they are no array of strings.
fn project(list: &List, values: &[u8]) -> Option<List> {
    let mut projected = list.clone();
    list::for_each(values, |element| projected.count_element(element)).ok()?;
    Some(projected)
}
