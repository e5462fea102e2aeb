//! Whose places a forwarded request takes. Only the tenant's shard knows whether a token is revoked, but any member sees that it has a
//! successor. So a tenant has two accounts: one for the newest token seen here, and one for all before it, however many somebody has kept.

use std::sync::{Mutex, PoisonError};

use kvfleet_api::token::Claims;
use quick_cache::unsync::Cache;

use crate::state::TenantId;

/// Tenants that are remembered, in about 1 MiB. One that is forgotten is learned again from its next request.
const MAX_TENANTS: usize = 8_192;

/// Tells a tenant's two accounts apart: above the ids of tenants, and below the shard.
const ALTERNATE_BIT: u32 = 1 << 24;

/// By shard and name, so that the tokens of a former tenant of that name are earlier ones too.
pub(super) struct ShareKeys(Mutex<Cache<(u32, String), NewestToken>>);

#[derive(Clone, Copy)]
struct NewestToken {
    /// Tenant id, time of issue, generation.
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
            // The accounts change roles: what the token before still holds must not count against this one.
            Some(outdated) => outdated.key ^ ALTERNATE_BIT,
            // Each shard counts its tenants from 1: the shard goes into the high bits.
            None => claims.shard.reverse_bits() ^ claims.tid,
        };
        cache.insert(tenant, NewestToken { token, key });
        TenantId(key)
    }
}
