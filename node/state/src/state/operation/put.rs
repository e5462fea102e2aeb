//! Writes one record. The authoritative limit checks run here, in log order, so two racing writes cannot exceed a quota together.

use bytes::Bytes;

use super::{
    checks::{self, Condition, ReplacedRow, Ttl},
    key_slot::{Content, KeySlot, PutResult},
    op_time::OpTime,
};
use crate::{
    state::{
        batch::Batch,
        codec::numbered::message,
        entries::refusal::{ApplyError, Refusal},
        rows::{
            list,
            record::{Kind, charge},
        },
        tenants::Tenant,
        view::View,
    },
    storage::StoreError,
};

/// Writes one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    /// UTF-8, no NUL, 1 ..= 8,192 bytes (checked before proposing).
    pub key: String,
    /// The value as sent.
    pub value: Bytes,
    pub kind: Kind,
    /// `Content-Type` as sent, if any.
    pub content_type: Option<String>,
    /// `KV-Meta-*` headers, sorted, with lower-case names and without the prefix.
    pub metadata: Vec<(String, String)>,
    pub ttl: Ttl,
    pub condition: Condition,
}

message!(Put {
    1 = key,
    2 = value,
    3 = kind,
    4 = content_type,
    5 = metadata,
    6 = ttl,
    7 = condition,
});

impl Put {
    pub(super) fn apply(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<PutResult, ApplyError> {
        let limits = &tenant.config.limits;
        checks::sizes(limits, &self.key, &self.metadata)?;
        checks::value_size(limits, self.kind == Kind::List, self.value.len())?;
        let expires_at_ms = checks::expiry(self.ttl, time.now_ms, limits)?;
        let slot = KeySlot::load(batch, time, tenant, self.key)?;
        slot.check(self.condition)?;
        let content = Content {
            value: self.value,
            kind: self.kind,
            content_type: self.content_type,
            metadata: self.metadata,
        };
        slot.write(batch, content, expires_at_ms)
    }

    /// Predicts the result of the quota check from a view. The outer error is a store error. Blocks.
    pub fn precheck_quota(&self, view: &View, tenant: &Tenant, now_ms: u64) -> Result<Result<(), Refusal>, StoreError> {
        // A record that has expired by the log's clock stays expired.
        let now_ms = now_ms.max(view.clock_ms());
        let mut usage = view.quota_usage_at(tenant.id, now_ms)?;
        let mut replaced = None;
        if let Some(stored) = view.raw_header(tenant.id, &self.key)? {
            let existing = ReplacedRow {
                charge: stored.charge(&self.key),
                live: !stored.is_expired(now_ms),
            };
            // Apply removes a record hidden by a range delete before it checks the quota.
            if view.is_hidden(tenant.id, &self.key, &stored) {
                usage = usage.without(existing);
            } else {
                replaced = Some(existing);
            }
        }
        Ok(checks::quota(&tenant.config.limits, usage, replaced, self.charge()))
    }

    /// Returns the bytes that the record counts against the storage quota.
    pub fn charge(&self) -> u64 {
        let list_charge = (self.kind == Kind::List).then(|| list::charge(&self.value)).flatten();
        charge(&self.key, list_charge.unwrap_or(self.value.len() as u64), &self.metadata)
    }
}
