//! Exemptions from the quotas, with which a tenant at its quota can still drain a queue or replace a large collection.

use kvfleet_api::tenant::TenantLimits;

use crate::state::codec::numbered::choice;

const HEADROOM_DIVISOR: u64 = 8;
const MIN_HEADROOM_BYTES: u64 = 64 << 10;
const MIN_HEADROOM_KEYS: u64 = 16;

/// The proposer's statement about a write as a whole. The state machine does not verify it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Exemption {
    #[default]
    None,
    /// The write adds no more than it removes. Neither a quota nor a full disk refuses it.
    Shrinks,
    /// The write takes an element from a queue and records that elsewhere. Both quotas count as one eighth higher.
    Drains,
    /// The write adds pages to a draft, which is charged when it gets its name. No quota refuses it, but a full disk does.
    Stages,
    /// The write records an element that a worker has already taken. Both quotas count as one half higher.
    Records,
}

choice!("exemption", Exemption or None { 1 = Shrinks, 2 = Drains, 3 = Stages, 4 = Records });

impl Exemption {
    /// Returns the limits that apply to the write, or `None` if they are the tenant's.
    pub fn raise(self, limits: &TenantLimits) -> Option<TenantLimits> {
        let raise = |quota: u64, at_least: u64| match self {
            Exemption::None => None,
            Exemption::Shrinks | Exemption::Stages => Some(u64::MAX),
            Exemption::Drains => Some(quota.saturating_add((quota / HEADROOM_DIVISOR).max(at_least))),
            Exemption::Records => Some(quota.saturating_add(4 * (quota / HEADROOM_DIVISOR).max(at_least))),
        };
        Some(TenantLimits {
            quota_storage: raise(limits.quota_storage, MIN_HEADROOM_BYTES)?,
            quota_keys: raise(limits.quota_keys, MIN_HEADROOM_KEYS)?,
            ..limits.clone()
        })
    }
}
