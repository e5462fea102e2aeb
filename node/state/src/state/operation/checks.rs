//! Validation rules shared by all operations. Each rule exists once: `app` calls the same functions before it proposes.

use kvfleet_api::{
    record::{
        Kind,
        rules::{self, Violation},
    },
    tenant::{Access, TenantLimits, TenantState},
};

use crate::state::codec::numbered::choice;
use crate::state::entries::refusal::Refusal;
use crate::state::rows::{list::List, record::Header, usage::QuotaUsage};
use crate::state::tenants::Tenant;

/// Checks that the tenant accepts writes.
pub(crate) fn writable(tenant: &Tenant) -> Result<(), Refusal> {
    match (tenant.state, tenant.config.limits.access) {
        (TenantState::Released, _) => Err(Refusal::TenantUnknown),
        (TenantState::Active, Access::Suspended) => Err(Refusal::TenantSuspended),
        (TenantState::Active, Access::ReadOnly) => Err(Refusal::TenantReadOnly),
        (TenantState::Active, Access::ReadWrite) => Ok(()),
    }
}

/// A precondition on a record. An expired record counts as absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    None,
    /// The record exists (`If-Match: *`).
    Present,
    /// The record does not exist (`If-None-Match: *`, `KV-If-Revision: 0`).
    Absent,
    /// The record has this revision (`If-Match: "42"`, `KV-If-Revision: 42`).
    Revision(u64),
    /// The record was created at this revision, however often it has changed since.
    CreateRevision(u64),
}

choice!("condition", Condition or None { 1 = Present, 2 = Absent, 3 = Revision(revision), 4 = CreateRevision(revision) });

/// Checks a precondition. `record` is `None` if it is absent or expired.
pub fn condition(condition: Condition, record: Option<&Header>) -> Result<(), Refusal> {
    let current = record.map_or(0, |record| record.revision);
    let holds = match condition {
        Condition::None => true,
        Condition::Present => current != 0,
        Condition::Absent => current == 0,
        Condition::Revision(expected) => current == expected,
        Condition::CreateRevision(expected) => record.is_some_and(|record| record.create_revision == expected),
    };
    if holds {
        Ok(())
    } else {
        Err(Refusal::PreconditionFailed { current })
    }
}

impl From<Violation> for Refusal {
    fn from(violation: Violation) -> Self {
        match violation {
            Violation::KeyTooLong(limit) => Refusal::KeyTooLong { limit },
            Violation::MetadataTooLarge(limit) => Refusal::MetadataTooLarge { limit },
            Violation::ValueTooLarge(limit) => Refusal::ValueTooLarge { limit },
            Violation::ListTooLong(limit) => Refusal::ListTooLong { limit },
            Violation::TtlTooShort => Refusal::TtlTooShort,
            Violation::TtlAboveMaximum(limit_ms) => Refusal::TtlAboveMaximum { limit_ms },
        }
    }
}

/// Checks the key length and the metadata size. Independent of stored state.
pub fn sizes(limits: &TenantLimits, key: &str, metadata: &[(String, String)]) -> Result<(), Refusal> {
    rules::check_key_length(limits, key)?;
    metadata_size(limits, metadata)
}

pub(crate) fn metadata_size(limits: &TenantLimits, metadata: &[(String, String)]) -> Result<(), Refusal> {
    Ok(rules::check_metadata_size(limits, metadata)?)
}

/// Checks the size of a value as sent.
pub fn value_size(limits: &TenantLimits, is_list: bool, bytes: usize) -> Result<(), Refusal> {
    let kind = if is_list { Kind::List } else { Kind::Bytes };
    Ok(rules::check_value_size(limits, kind, bytes as u64)?)
}

/// Checks a list against the tenant's length and size limits.
pub(crate) fn list(limits: &TenantLimits, list: &List) -> Result<(), Refusal> {
    rules::check_list_size(limits, list.count, list.bytes)?;
    Ok(rules::check_value_size(limits, Kind::List, list.json_len())?)
}

/// The requested lifetime of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// The tenant's default TTL, or else its maximum TTL, or else no expiry.
    Default,
    /// No expiry. Refused if the tenant has a maximum TTL.
    Never,
    /// Milliseconds from the entry's time. Refused above the tenant's maximum.
    For(u64),
    /// An expiry time in Unix milliseconds. Refused if in the past or beyond the maximum.
    Until(u64),
    /// An expiry time in Unix milliseconds that the proposer has checked. It is clamped between 1 ms and the maximum.
    At(u64),
}

choice!("TTL", Ttl or Default { 1 = Never, 2 = For(milliseconds), 3 = Until(at_ms), 4 = At(at_ms) });

/// Computes a record's expiry time. It is always after `now_ms`, so no record is written already expired and no `ttl`
/// row is written before the sweep cursor.
pub fn expiry(ttl: Ttl, now_ms: u64, limits: &TenantLimits) -> Result<Option<u64>, Refusal> {
    let ttl_ms = match ttl {
        Ttl::Default => rules::default_ttl_ms(limits),
        Ttl::Never => None,
        Ttl::For(ttl_ms) => Some(ttl_ms),
        Ttl::Until(at_ms) => Some(at_ms.saturating_sub(now_ms)),
        Ttl::At(at_ms) => {
            let ttl_ms = at_ms.saturating_sub(now_ms).clamp(1, rules::max_ttl_ms(limits));
            return Ok(Some(now_ms.saturating_add(ttl_ms)));
        }
    };
    rules::check_ttl(limits, ttl_ms)?;
    Ok(ttl_ms.map(|ttl_ms| now_ms.saturating_add(ttl_ms)))
}

/// The row that a write replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplacedRow {
    /// The row's quota charge.
    pub(crate) charge: u64,
    /// Whether the record is still visible.
    pub(crate) live: bool,
}

impl QuotaUsage {
    /// Returns the usage after removing a record.
    pub(crate) fn without(self, removed: ReplacedRow) -> Self {
        let (keys, expired) = if removed.live { (1, 0) } else { (0, 1) };
        QuotaUsage {
            bytes: self.bytes.saturating_sub(removed.charge),
            keys: self.keys.saturating_sub(keys),
            expired: self.expired.saturating_sub(expired),
            ..self
        }
    }
}

/// Whether a record with this charge would fit the quotas of an empty tenant.
pub fn may_ever_fit(limits: &TenantLimits, charge: u64) -> bool {
    limits.quota_keys > 0 && charge <= limits.quota_storage
}

/// Refuses a write only if it exceeds a quota *and* increases usage, so that a tenant whose quota was lowered can still shrink.
pub(crate) fn quota(limits: &TenantLimits, usage: QuotaUsage, replaced: Option<ReplacedRow>, charge: u64) -> Result<(), Refusal> {
    let keys = if !replaced.is_some_and(|replaced| replaced.live) && usage.keys >= limits.quota_keys {
        Err(Refusal::KeyCountExceeded {
            limit: limits.quota_keys,
            sweep_pending: usage.has_uncounted || usage.has_hidden,
        })
    } else {
        Ok(())
    };
    // If a cache could never hold the record, report its size rather than the key count.
    if !(limits.evicts() && charge > limits.quota_storage) {
        keys.clone()?;
    }
    let old = replaced.map_or(0, |replaced| replaced.charge);
    let required = usage.bytes.saturating_sub(old).saturating_add(charge);
    if required > limits.quota_storage && required > usage.bytes {
        // The write itself frees this key's expired row, so sweeping that row would not help.
        let own_expired = u64::from(replaced.is_some_and(|replaced| !replaced.live));
        return Err(Refusal::StorageQuotaExceeded {
            limit: limits.quota_storage,
            used: usage.bytes,
            required,
            sweep_pending: usage.expired > own_expired || usage.has_uncounted || usage.has_hidden,
        });
    }
    keys
}
