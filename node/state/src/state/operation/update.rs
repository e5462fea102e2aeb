//! Updates the value, metadata or expiry of an existing record.

use std::collections::BTreeMap;

use super::{
    checks::{self, Condition, Ttl},
    key_slot::{Content, KeySlot, PutResult},
    op_time::OpTime,
};
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::entries::refusal::{ApplyError, Refusal};
use crate::state::rows::record::{Kind, charge};
use crate::state::tenants::Tenant;

/// Updates a record. Refused if the record does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    pub key: String,
    /// `None` keeps the current value without reading it.
    pub value: Option<NewValue>,
    /// Sorted pairs to merge into the metadata. An empty value removes the name.
    pub metadata: Vec<(String, String)>,
    /// The default keeps the current expiry.
    pub ttl: Ttl,
    pub condition: Condition,
}

message!(Update {
    1 = key,
    2 = value,
    3 = metadata,
    4 = ttl,
    5 = condition,
});

/// A replacement value, which must be valid for the record's kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewValue {
    /// The value as sent.
    pub value: bytes::Bytes,
    /// The kinds for which the value is valid.
    pub kinds: Vec<Kind>,
    /// `Content-Type` as sent, if any.
    pub content_type: Option<String>,
}

message!(NewValue {
    1 = value,
    2 = kinds,
    3 = content_type,
});

impl Update {
    /// Returns an upper bound on the bytes that the update adds.
    pub(super) fn charge(&self) -> u64 {
        charge(
            &self.key,
            self.value.as_ref().map_or(0, |new| new.value.len() as u64),
            &self.metadata,
        )
    }

    pub(super) fn apply(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<PutResult, ApplyError> {
        let limits = &tenant.config.limits;
        // Names to remove count too, because each costs a lookup.
        checks::metadata_size(limits, &self.metadata)?;
        let slot = KeySlot::load(batch, time, tenant, self.key)?;
        slot.check(self.condition)?;
        let Some(live) = slot.live() else {
            return Err(Refusal::KeyNotFound.into());
        };
        let metadata = merge_metadata(&live.metadata, self.metadata);
        checks::metadata_size(limits, &metadata)?;
        let expires_at_ms = slot.expiry(self.ttl)?;
        let Some(NewValue {
            value,
            kinds,
            content_type,
        }) = self.value
        else {
            return slot.update_header(batch, metadata, expires_at_ms);
        };
        checks::value_size(limits, live.kind == Kind::List, value.len())?;
        if !kinds.contains(&live.kind) {
            return Err(Refusal::KindMismatch { found: live.kind }.into());
        }
        let content = Content {
            value,
            kind: live.kind,
            content_type: content_type.or_else(|| live.content_type.clone()),
            metadata,
        };
        slot.write(batch, content, expires_at_ms)
    }
}

/// Merges `new` into `old` and returns the sorted result.
fn merge_metadata(old: &[(String, String)], new: Vec<(String, String)>) -> Vec<(String, String)> {
    let mut merged: BTreeMap<String, String> = old.iter().cloned().collect();
    for (name, value) in new {
        if value.is_empty() {
            merged.remove(&name);
        } else {
            merged.insert(name, value);
        }
    }
    merged.into_iter().collect()
}
