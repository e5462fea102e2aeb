//! Adds to a counter.

use bytes::Bytes;
use kvfleet_api::record::rules::parse_counter;

use super::{
    checks::{self, Condition, Ttl},
    key_slot::{Content, KeySlot, PutResult},
    op_time::OpTime,
};
use crate::state::batch::Batch;
use crate::state::codec::numbered::message;
use crate::state::entries::refusal::{ApplyError, Refusal};
use crate::state::rows::record::{Kind, ValueLocation};
use crate::state::tenants::Tenant;

/// Adds to a counter, creating it if absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Add {
    pub key: String,
    /// May be negative.
    pub amount: i64,
    /// Inclusive lower bound of the result.
    pub min: Option<i64>,
    /// Inclusive upper bound of the result.
    pub max: Option<i64>,
    /// The default keeps the current expiry, or uses the tenant's default for a new record.
    pub ttl: Ttl,
    pub condition: Condition,
}

message!(Add {
    1 = key,
    2 = amount,
    3 = min,
    4 = max,
    5 = ttl,
    6 = condition,
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CounterResult {
    /// The value after the addition.
    pub value: i64,
    pub written: PutResult,
}

message!(CounterResult { 1 = value, 2 = written });

impl Add {
    pub(super) fn apply(self, batch: &mut Batch, time: OpTime, tenant: &Tenant) -> Result<CounterResult, ApplyError> {
        let limits = &tenant.config.limits;
        checks::sizes(limits, &self.key, &[])?;
        let slot = KeySlot::load(batch, time, tenant, self.key)?;
        slot.check(self.condition)?;
        let (current, content_type, metadata) = match slot.live() {
            None => (0, None, Vec::new()),
            Some(live) => match (live.kind, &live.value) {
                // A counter is short, so it is always inline.
                (Kind::Counter, ValueLocation::Inline(digits)) => {
                    (parse_counter(digits).unwrap_or(0), live.content_type.clone(), live.metadata.clone())
                }
                (kind, _) => return Err(Refusal::KindMismatch { found: kind }.into()),
            },
        };
        let min = self.min.unwrap_or(i64::MIN);
        let max = self.max.unwrap_or(i64::MAX);
        let sum = current.checked_add(self.amount).filter(|sum| (min..=max).contains(sum));
        let value = sum.ok_or(Refusal::OutOfBounds { value: current })?;
        let expires_at_ms = slot.expiry(self.ttl)?;
        let content = Content {
            value: Bytes::from(value.to_string()),
            kind: Kind::Counter,
            content_type,
            metadata,
        };
        let written = slot.write(batch, content, expires_at_ms)?;
        Ok(CounterResult { value, written })
    }
}
