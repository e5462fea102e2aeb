//! What operations have in common to be refused for. The one copy of each rule: `app` asks the same before it proposes.

use kvfleet_api::tenant::{Access, TenantLimits, TenantState, bounds};

use crate::state::codec::numbered::choice;
use crate::state::list;
use crate::state::list::List;
use crate::state::record::metadata_bytes;
use crate::state::refusal::Refusal;
use crate::state::tenants::Tenant;
use crate::state::usage::QuotaUsage;

/// Whether records of the tenant may be written.
pub(crate) fn writable(tenant: &Tenant) -> Result<(), Refusal> {
    match (tenant.state, tenant.config.limits.access) {
        (TenantState::Released, _) => Err(Refusal::TenantUnknown),
        (TenantState::Active, Access::Suspended) => Err(Refusal::TenantSuspended),
        (TenantState::Active, Access::ReadOnly) => Err(Refusal::TenantReadOnly),
        (TenantState::Active, Access::ReadWrite) => Ok(()),
    }
}

/// What must hold of the record before the write; an expired record is absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Nothing.
    None,
    /// It is there (`If-Match: *`).
    Present,
    /// It is not there (`If-None-Match: *`, `KV-If-Revision: 0`).
    Absent,
    /// It has this revision (`If-Match: "42"`, `KV-If-Revision: 42`).
    Revision(u64),
}

choice!("condition", Condition or None { 1 = Present, 2 = Absent, 3 = Revision(revision) });

/// Whether the condition holds of a record with this revision; none when it is absent or expired.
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

/// Whether key and metadata are short enough, whatever is stored.
pub(crate) fn sizes(limits: &TenantLimits, key: &str, metadata: &[(String, String)]) -> Result<(), Refusal> {
    if key.chars().count() > limits.max_key_length as usize {
        return Err(Refusal::KeyTooLong {
            limit: limits.max_key_length,
        });
    }
    if key.len() > bounds::KEY_LENGTH_MAX as usize {
        return Err(Refusal::KeyTooLong {
            limit: bounds::KEY_LENGTH_MAX,
        });
    }
    metadata_size(limits, metadata)
}

/// Whether metadata is short enough.
pub(crate) fn metadata_size(limits: &TenantLimits, metadata: &[(String, String)]) -> Result<(), Refusal> {
    if metadata_bytes(metadata) > limits.max_metadata_size {
        return Err(Refusal::MetadataTooLarge {
            limit: limits.max_metadata_size,
        });
    }
    Ok(())
}

/// Whether a value is short enough as it was sent. A list is judged again by its elements: what stands between them is not charged.
pub(crate) fn value_size(limits: &TenantLimits, is_list: bool, bytes: usize) -> Result<(), Refusal> {
    let limit = if is_list { list::text_limit(limits) } else { limits.max_value_size };
    if bytes as u64 > limit {
        return Err(Refusal::ValueTooLarge {
            limit: limits.max_value_size,
        });
    }
    Ok(())
}

/// Whether a tenant may have this list.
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

/// How long a record lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// The tenant's default; where there is none, the tenant's maximum; where there is none either, it never ends.
    Default,
    /// Without an end; refused where the tenant has a maximum.
    Never,
    /// This many milliseconds from the stamp; refused above the tenant's maximum.
    For(u64),
    /// Until this moment, Unix milliseconds; refused in the past or above the maximum.
    Until(u64),
}

choice!("time to live", Ttl or Default { 1 = Never, 2 = For(milliseconds), 3 = Until(at_ms) });

/// When a record is to expire. Always at least a second after the stamp: nothing is ever written expired, and no row of keyspace
/// `ttl` is ever written before one that a sweep has passed.
pub(crate) fn expiry(ttl: Ttl, now_ms: u64, limits: &TenantLimits) -> Result<Option<u64>, Refusal> {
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
    /// What it is charged.
    pub(crate) charge: u64,
    /// Whether its record is visible still.
    pub(crate) live: bool,
}

impl QuotaUsage {
    /// The same when a record is gone.
    pub(super) fn without(self, removed: ReplacedRow) -> Self {
        let (keys, expired) = if removed.live { (1, 0) } else { (0, 1) };
        QuotaUsage {
            bytes: self.bytes.saturating_sub(removed.charge),
            keys: self.keys.saturating_sub(keys),
            expired: self.expired.saturating_sub(expired),
            ..self
        }
    }
}

/// Whether a record of so many bytes fits into the tenant's quotas when nothing else is there.
pub(crate) fn may_ever_fit(limits: &TenantLimits, charge: u64) -> bool {
    limits.quota_keys > 0 && charge <= limits.quota_storage
}

/// Refused is only what is over a quota *and* larger than before: a tenant whose quota was lowered may still shrink.
pub(crate) fn quota(limits: &TenantLimits, usage: QuotaUsage, replaced: Option<ReplacedRow>, charge: u64) -> Result<(), Refusal> {
    let keys = if !replaced.is_some_and(|replaced| replaced.live) && usage.keys >= limits.quota_keys {
        Err(Refusal::KeyCountExceeded {
            limit: limits.quota_keys,
            sweep_pending: usage.has_uncounted || usage.has_hidden,
        })
    } else {
        Ok(())
    };
    // Of what a cache could never take, the size is the reason, however many keys it has.
    if !(limits.evicts() && charge > limits.quota_storage) {
        keys.clone()?;
    }
    let old = replaced.map_or(0, |replaced| replaced.charge);
    let required = usage.bytes.saturating_sub(old).saturating_add(charge);
    if required > limits.quota_storage && required > usage.bytes {
        // This key's own expired row is given back by the write itself: sweeping it would gain nothing.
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
