//! Validation rules shared by all operations. Each rule exists once: `app` calls the same functions before it proposes.

use kvfleet_api::tenant::{Access, TenantLimits, TenantState, bounds};

use crate::state::codec::numbered::choice;
use crate::state::entries::refusal::Refusal;
use crate::state::rows::{
    list::{self, List},
    record::metadata_bytes,
    usage::QuotaUsage,
};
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
}

choice!("condition", Condition or None { 1 = Present, 2 = Absent, 3 = Revision(revision) });

/// Checks a precondition. `revision` is `None` if the record is absent or expired.
pub(crate) fn condition(condition: Condition, revision: Option<u64>) -> Result<(), Refusal> {
    let current = revision.unwrap_or(0);
    let holds = match condition {
        Condition::None => true,
        Condition::Present => current != 0,
        Condition::Absent => current == 0,
        Condition::Revision(expected) => current == expected,
    };
    if holds {
        Ok(())
    } else {
        Err(Refusal::PreconditionFailed { current })
    }
}

/// Checks the key length and the metadata size. Independent of stored state.
pub fn sizes(limits: &TenantLimits, key: &str, metadata: &[(String, String)]) -> Result<(), Refusal> {
    if key.chars().count() > limits.max_key_length as usize {
        return Err(Refusal::KeyTooLong {
            limit: limits.max_key_length,
        });
    }
    let limit = bounds::key_bytes(limits.max_key_length);
    if key.len() > limit as usize {
        return Err(Refusal::KeyTooLong { limit });
    }
    metadata_size(limits, metadata)
}

pub(crate) fn metadata_size(limits: &TenantLimits, metadata: &[(String, String)]) -> Result<(), Refusal> {
    if metadata_bytes(metadata) > limits.max_metadata_size {
        return Err(Refusal::MetadataTooLarge {
            limit: limits.max_metadata_size,
        });
    }
    Ok(())
}

/// Checks the size of a value as sent. A list is checked again by its elements, because its JSON syntax is not charged.
pub fn value_size(limits: &TenantLimits, is_list: bool, bytes: usize) -> Result<(), Refusal> {
    let limit = if is_list { list::text_limit(limits) } else { limits.max_value_size };
    if bytes as u64 > limit {
        return Err(Refusal::ValueTooLarge {
            limit: limits.max_value_size,
        });
    }
    Ok(())
}

/// Checks a list against the tenant's length and size limits.
pub(crate) fn list(limits: &TenantLimits, list: &List) -> Result<(), Refusal> {
    if list.count > limits.max_list_length {
        let limit = limits.max_list_length;
        return Err(Refusal::ListTooLong { limit });
    }
    if list.bytes > limits.max_value_size || list.json_len() > list::text_limit(limits) {
        let limit = limits.max_value_size;
        return Err(Refusal::ValueTooLarge { limit });
    }
    Ok(())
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
    let ceiling = limits
        .ttl_max_ms
        .map_or(bounds::TTL_MAX_MS, |maximum| maximum.clamp(bounds::TTL_MIN_MS, bounds::TTL_MAX_MS));
    let duration_ms = match ttl {
        Ttl::Default => match limits.ttl_default_ms.or(limits.ttl_max_ms) {
            None => return Ok(None),
            Some(duration_ms) => duration_ms.clamp(bounds::TTL_MIN_MS, ceiling),
        },
        Ttl::Never => match limits.ttl_max_ms {
            None => return Ok(None),
            Some(_) => return Err(Refusal::TtlAboveMaximum { limit_ms: ceiling }),
        },
        Ttl::For(duration_ms) => duration_ms,
        Ttl::Until(at_ms) => at_ms.saturating_sub(now_ms),
        Ttl::At(at_ms) => return Ok(Some(now_ms.saturating_add(at_ms.saturating_sub(now_ms).clamp(1, ceiling)))),
    };
    if duration_ms < bounds::TTL_MIN_MS {
        return Err(Refusal::TtlTooShort);
    }
    if duration_ms > ceiling {
        return Err(Refusal::TtlAboveMaximum { limit_ms: ceiling });
    }
    Ok(Some(now_ms.saturating_add(duration_ms)))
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
