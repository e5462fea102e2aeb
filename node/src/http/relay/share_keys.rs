//! Maps a token to the fair-share key that its forwarded requests are charged to.
//!
//! Only the tenant's shard knows whether a token is revoked, but any member can see that a newer one exists. So each tenant has two keys:
//! one for the newest token seen here, and one shared by all older tokens, however many there are.

use std::sync::{Mutex, PoisonError};

use kvfleet_api::token::Claims;
use quick_cache::unsync::Cache;

use crate::state::TenantId;

/// Cache capacity; takes about 1 MiB. An evicted tenant is added again by its next request.
const MAX_TENANTS: usize = 8_192;

/// Distinguishes a tenant's two keys. Lies above the tenant id and below the bits of the shard.
const ALTERNATE_BIT: u32 = 1 << 24;

/// Keyed by shard and tenant name, so that the tokens of a deleted tenant of the same name also count as older.
pub(super) struct ShareKeys(Mutex<Cache<(u32, String), NewestToken>>);

#[derive(Clone, Copy)]
struct NewestToken {
    /// Tenant id, issue time and generation.
    token: (u32, u64, u64),
    key: u32,
}

impl ShareKeys {
    pub(super) fn new() -> Self {
        ShareKeys(Mutex::new(Cache::new(MAX_TENANTS)))
    }

    pub(super) fn key_for(&self, claims: &Claims) -> TenantId {
        let (tenant, token) = ((claims.shard, claims.sub.clone()), (claims.tid, claims.iat, claims.r#gen));
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = match cache.get(&tenant) {
            Some(newest) if token == newest.token => return TenantId(newest.key),
            Some(newest) if token < newest.token => return TenantId(newest.key ^ ALTERNATE_BIT),
            // Swap the two keys: slots that the previous token still holds must not count against this one.
            Some(outdated) => outdated.key ^ ALTERNATE_BIT,
            // Each shard numbers its tenants from 1, so the shard goes into the high bits.
            None => claims.shard.reverse_bits() ^ claims.tid,
        };
        cache.insert(tenant, NewestToken { token, key });
        TenantId(key)
    }
}
