//! Maps a token to the fair-share key that its forwarded requests are charged to.
//!
//! Only the tenant's shard knows whether a token is revoked, but any member can see that a newer one exists. So each tenant has two keys:
//! one for the newest token seen here, and one shared by all older tokens, however many there are. Grants' tokens and issued
//! tokens get one more key each. Anyone may hold an external token, so those are keyed by namespace or issuer, and all logins share a key.
//! A password is not verified before it is forwarded, so the passwords of each tenant have a key of their own.

use kvfleet_api::token::Claims;
use quick_cache::unsync::Cache;

use crate::{
    auth::{Credential, CredentialKind},
    locked::Locked,
    state::TenantId,
};

/// Cache capacity; takes about 1 MiB. An evicted tenant is added again by its next request.
const MAX_TENANTS: usize = 8_192;

/// Distinguishes a tenant's two keys. Lies above the tenant id and below the bits of the shard.
const ALTERNATE_BIT: u32 = 1 << 24;
const GRANT_BIT: u32 = 1 << 25;
const ISSUED_BIT: u32 = 1 << 26;
/// Set in the keys of external tokens, whose lower bits are a hash.
const EXTERNAL_BIT: u32 = 1 << 27;
const LOGIN_KEY: u32 = GRANT_BIT | ISSUED_BIT;

/// Keyed by shard and tenant name, so that the tokens of a deleted tenant of the same name also count as older.
pub(super) struct ShareKeys(Locked<Cache<(u32, String), NewestToken>>);

#[derive(Clone, Copy)]
struct NewestToken {
    /// Tenant id, issue time and generation.
    token: (u32, u64, u64),
    key: u32,
}

impl ShareKeys {
    pub(super) fn new() -> Self {
        ShareKeys(Locked::new(Cache::new(MAX_TENANTS)))
    }

    /// A login has no credential.
    pub(super) fn key_for(&self, credential: Option<&Credential>) -> TenantId {
        let external = |name: &str| EXTERNAL_BIT | (crc32c::crc32c(name.as_bytes()) & (EXTERNAL_BIT - 1));
        TenantId(match credential.map(|credential| &credential.kind) {
            Some(CredentialKind::Own { claims, .. }) => return self.key_for_own(claims),
            Some(CredentialKind::Grant { claims, .. }) => claims.shard.reverse_bits() ^ claims.tid ^ GRANT_BIT,
            Some(CredentialKind::Issued(token)) => token.shard.reverse_bits() ^ token.tenant.0 ^ ISSUED_BIT,
            Some(CredentialKind::External(identity)) => match identity.service_account() {
                Some((namespace, _)) => external(namespace),
                None => external(&format!("oidc:{}", identity.issuer())),
            },
            Some(CredentialKind::Password(password)) => external(&format!("password:{}", password.tenant())),
            None => LOGIN_KEY,
        })
    }

    fn key_for_own(&self, claims: &Claims) -> TenantId {
        let tenant = (claims.shard, claims.sub.clone());
        let token = (claims.tid, claims.iat, claims.r#gen);
        let mut cache = self.0.lock();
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
