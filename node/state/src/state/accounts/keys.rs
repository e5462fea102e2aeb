//! The key layout of keyspace `accounts`. Integers are big-endian.
//!
//! ```text
//! 'a' tenant:u32 revision:u64            audit entry of a change
//! 'e' tenant:u32 expires_ms:u64 id:u128  empty: expiry index of tokens
//! 'l' tenant:u32 revision:u64            audit entry of a login or of the end of a session
//! 's' tenant:u32                         summary: counters and cursors
//! 't' tenant:u32 id:u128                 token
//! 'u' tenant:u32 name:UTF-8              user with sessions
//! ```

use std::ops::Bound;

use crate::{
    state::{
        rows::keys::{or_damaged, prefix_end, tagged, tenant_id},
        tenants::TenantId,
    },
    storage::{KeyRange, Keyspace, StoreError},
};

pub(super) const TOKEN_EXPIRY: u8 = b'e';
const SUMMARY: u8 = b's';
pub(super) const TOKEN: u8 = b't';
pub(super) const USER: u8 = b'u';

/// The two parts of an audit trail. Each has its own limit, so that logins cannot displace changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trail {
    Changes,
    Logins,
}

impl Trail {
    pub(crate) const ALL: [Trail; 2] = [Trail::Changes, Trail::Logins];

    pub(super) fn tag(self) -> u8 {
        match self {
            Trail::Changes => b'a',
            Trail::Logins => b'l',
        }
    }
}

fn key(tag: u8, tenant: TenantId, rest: &[u8]) -> Vec<u8> {
    [tagged(tag, tenant).as_slice(), rest].concat()
}

/// Returns the range from `start` to the tenant's last row with this tag.
fn to_end(tag: u8, tenant: TenantId, start: Bound<Vec<u8>>) -> KeyRange {
    let end = prefix_end(&tagged(tag, tenant)).map_or(Bound::Unbounded, Bound::Excluded);
    KeyRange { start, end }
}

pub(crate) fn summary(tenant: TenantId) -> Vec<u8> {
    tagged(SUMMARY, tenant)
}

/// The summaries of all tenants.
pub(crate) fn summaries() -> KeyRange {
    KeyRange {
        start: Bound::Included(vec![SUMMARY]),
        end: Bound::Excluded(vec![SUMMARY + 1]),
    }
}

/// Parses a key built by [`summary`].
pub(crate) fn parse_summary(key: &[u8]) -> Result<TenantId, StoreError> {
    or_damaged(Keyspace::Accounts, key.strip_prefix(&[SUMMARY]).and_then(tenant_id))
}

pub(crate) fn token(tenant: TenantId, id: u128) -> Vec<u8> {
    key(TOKEN, tenant, &id.to_be_bytes())
}

/// A tenant's tokens with an id above `after`.
pub(crate) fn tokens(tenant: TenantId, after: Option<u128>) -> KeyRange {
    let start = after.map_or_else(|| tagged(TOKEN, tenant), |id| token(tenant, id));
    to_end(TOKEN, tenant, Bound::Excluded(start))
}

pub(crate) fn token_expiry(tenant: TenantId, expires_ms: u64, id: u128) -> Vec<u8> {
    key(
        TOKEN_EXPIRY,
        tenant,
        &[expires_ms.to_be_bytes().as_slice(), &id.to_be_bytes()].concat(),
    )
}

/// The index rows of a tenant's tokens that expire at or after `from_ms`.
pub(crate) fn token_expiries(tenant: TenantId, from_ms: u64) -> KeyRange {
    to_end(TOKEN_EXPIRY, tenant, Bound::Included(token_expiry(tenant, from_ms, 0)))
}

/// Parses a key built by [`token_expiry`].
pub(crate) fn parse_token_expiry(key: &[u8]) -> Result<(TenantId, u64, u128), StoreError> {
    let parsed = || {
        let (tenant, rest) = key.strip_prefix(&[TOKEN_EXPIRY])?.split_at_checked(4)?;
        let (expires, id) = rest.split_first_chunk::<8>()?;
        let id = u128::from_be_bytes(id.try_into().ok()?);
        Some((tenant_id(tenant)?, u64::from_be_bytes(*expires), id))
    };
    or_damaged(Keyspace::Accounts, parsed())
}

pub(crate) fn user(tenant: TenantId, name: &str) -> Vec<u8> {
    key(USER, tenant, name.as_bytes())
}

/// A tenant's users whose name sorts after `after`.
pub(crate) fn users(tenant: TenantId, after: Option<&str>) -> KeyRange {
    let start = after.map_or_else(|| Bound::Included(user(tenant, "")), |name| Bound::Excluded(user(tenant, name)));
    to_end(USER, tenant, start)
}

pub(crate) fn audit_entry(tenant: TenantId, trail: Trail, revision: u64) -> Vec<u8> {
    key(trail.tag(), tenant, &revision.to_be_bytes())
}

/// A trail's entries with a revision in `from..before`.
pub(crate) fn audit_entries(tenant: TenantId, trail: Trail, from: u64, before: u64) -> KeyRange {
    KeyRange {
        start: Bound::Included(audit_entry(tenant, trail, from)),
        end: Bound::Excluded(audit_entry(tenant, trail, before)),
    }
}

/// All rows of a tenant but its summary, in key order. They start after the key `after`, which lacks the tenant's id and may be empty.
pub(crate) fn carried(tenant: TenantId, after: &[u8]) -> impl Iterator<Item = KeyRange> + use<> {
    let first = after.first().copied();
    let after = with_tenant(tenant, after);
    let tags = [Trail::Changes.tag(), TOKEN_EXPIRY, Trail::Logins.tag(), TOKEN, USER].into_iter();
    tags.filter(move |tag| Some(*tag) >= first)
        .map(move |tag| to_end(tag, tenant, Bound::Excluded(tagged(tag, tenant).max(after.clone()))))
}

pub(crate) fn without_tenant(key: &[u8]) -> Vec<u8> {
    key.iter().take(1).chain(key.iter().skip(5)).copied().collect()
}

pub(crate) fn with_tenant(tenant: TenantId, carried: &[u8]) -> Vec<u8> {
    carried.split_first().map(|(tag, rest)| key(*tag, tenant, rest)).unwrap_or_default()
}
