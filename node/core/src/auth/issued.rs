//! Signs and verifies the tokens that members issue with `token.key`: tokens that an admin creates, and the tokens of sessions.
//!
//! Each has a secret `jti` that no row holds, so neither the key nor the rows suffice to reconstruct a token.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::{access::bounds, account::Secret};
use kvfleet_identity::{KeySet, Signer};
use ring::{
    digest::{SHA256, digest},
    rand::SystemRandom,
};
use serde::{Deserialize, Serialize};

use super::credential::{ClaimedTenant, Credential, CredentialKind, IssuedToken, Purpose};
use super::key_status::KeyStatus;
use crate::state::{
    TenantId,
    access::Permissions,
    accounts::{CredentialId, SessionPair, TokenHash},
};

impl Purpose {
    /// The `typ` in the token's header.
    fn typ(self) -> &'static str {
        match self {
            Purpose::Access => "kv-access+jwt",
            Purpose::Refresh => "kv-refresh+jwt",
        }
    }

    pub(super) fn from_typ(typ: &str) -> Option<Self> {
        [Purpose::Access, Purpose::Refresh].into_iter().find(|purpose| purpose.typ() == typ)
    }
}

#[derive(Serialize, Deserialize)]
struct IssuedClaims {
    /// The cluster id.
    iss: String,
    /// The tenant's name.
    sub: String,
    tid: u32,
    shard: u32,
    /// The id of the token or of the session, in hexadecimal.
    row: String,
    /// Present for a session.
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// The memory that the rules need, which weighs the token in the cache before its row is read.
    size: u64,
    jti: String,
    iat: u64,
    exp: u64,
}

pub fn hash_token(token: &str) -> TokenHash {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
    TokenHash(hash)
}

/// Returns 128 bits from the system's random source, or `None` if it fails.
pub fn random_u128() -> Option<u128> {
    let bytes = ring::rand::generate(&SystemRandom::new()).ok()?;
    Some(u128::from_be_bytes(bytes.expose()))
}

/// Returns a random UUID (RFC 9562, version 4), or `None` if the system's random source fails.
pub fn random_uuid() -> Option<u128> {
    const FIXED_BITS: u128 = 0xf << 76 | 0b11 << 62;
    const VERSION_AND_VARIANT: u128 = 4 << 76 | 0b10 << 62;
    Some(random_u128()? & !FIXED_BITS | VERSION_AND_VARIANT)
}

/// Verifies a token whose header has the `typ` of `purpose`.
pub(super) fn verify(token: &str, purpose: Purpose, keys: &KeySet, key: KeyStatus, cluster: &str) -> Result<Credential, &'static str> {
    let claims: IssuedClaims = keys.verify(token)?;
    if claims.iss != cluster {
        return Err("it belongs to another cluster");
    }
    let row = u128::from_str_radix(&claims.row, 16).map_err(|_| "it lacks required claims")?;
    let id = claims
        .user
        .map_or(CredentialId::Token(row), |user| CredentialId::Session { user, session: row });
    let issued = IssuedToken {
        tenant_name: claims.sub,
        tenant: TenantId(claims.tid),
        shard: claims.shard,
        id,
        issued_at: claims.iat,
        purpose,
        hash: hash_token(token),
        secret: claims.jti,
        rules_bytes: claims.size,
        row: None.into(),
    };
    Ok(Credential {
        kind: CredentialKind::Issued(issued),
        valid_until: Some(claims.exp),
        key,
    })
}

/// Describes a token, or the tokens of a session, before they are signed.
pub struct TokenTemplate<'a> {
    tenant: ClaimedTenant<'a>,
    id: &'a CredentialId,
    rules_bytes: u64,
    /// The end of the token or the session, in Unix seconds.
    expires_at: u64,
    /// The secret from which the tokens' `jti` derive.
    seed: String,
}

impl<'a> TokenTemplate<'a> {
    /// Describes a new token or session. `seed` must be random, and must not be stored.
    pub fn new(tenant: ClaimedTenant<'a>, id: &'a CredentialId, permissions: &Permissions, expires_at: u64, seed: u128) -> Self {
        TokenTemplate {
            tenant,
            id,
            rules_bytes: permissions.heap_bytes(),
            expires_at,
            seed: format!("{seed:x}"),
        }
    }

    /// Describes the pair that follows a refresh token, or returns `None` for any other credential.
    pub fn following(credential: &'a Credential) -> Option<Self> {
        match &credential.kind {
            CredentialKind::Issued(token) if token.purpose == Purpose::Refresh => Some(TokenTemplate {
                tenant: credential.tenant()?,
                id: &token.id,
                rules_bytes: token.rules_bytes,
                expires_at: credential.valid_until?,
                seed: token.secret.clone(),
            }),
            _ => None,
        }
    }
}

/// A signed pair of a session, and the part of it that the state stores.
pub struct SignedPair {
    pub access: Secret,
    pub refresh: Secret,
    /// The expiry of the access token in Unix seconds.
    pub access_expires_at: u64,
    pub stored: SessionPair,
}

/// Signs with `token.key`. Equal inputs give equal tokens.
pub struct TokenSigner<'a> {
    pub(super) signer: &'a Signer,
    pub(super) cluster: &'a str,
}

impl TokenSigner<'_> {
    pub fn token(&self, template: &TokenTemplate<'_>, issued_at: u64) -> Secret {
        self.sign(template, Purpose::Access, issued_at, template.expires_at, 0).into()
    }

    pub fn pair(&self, template: &TokenTemplate<'_>, issued_at: u64, salt: u128) -> SignedPair {
        let access_expires_at = template.expires_at.min(issued_at.saturating_add(bounds::ACCESS_TOKEN_TTL));
        let access = self.sign(template, Purpose::Access, issued_at, access_expires_at, salt);
        let refresh = self.sign(template, Purpose::Refresh, issued_at, template.expires_at, salt);
        SignedPair {
            stored: SessionPair {
                access: hash_token(&access),
                refresh: hash_token(&refresh),
                issued_at,
                salt,
            },
            access: access.into(),
            refresh: refresh.into(),
            access_expires_at,
        }
    }

    fn sign(&self, template: &TokenTemplate<'_>, purpose: Purpose, iat: u64, exp: u64, salt: u128) -> String {
        let (row, user) = match template.id {
            CredentialId::Token(id) => (id, None),
            CredentialId::Session { user, session } => (session, Some(user.clone())),
        };
        let TokenHash(secret) = hash_token(&format!("{} {salt:x} {}", purpose.typ(), template.seed));
        let claims = IssuedClaims {
            iss: self.cluster.to_owned(),
            sub: template.tenant.name.to_owned(),
            tid: template.tenant.id.0,
            shard: template.tenant.shard,
            row: format!("{row:x}"),
            user,
            size: template.rules_bytes,
            jti: URL_SAFE_NO_PAD.encode(secret),
            iat,
            exp,
        };
        self.signer.sign_as(purpose.typ(), &claims)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn uuid_is_random_except_for_version_and_variant() {
        let uuids = (0..100).map(|_| super::random_uuid().unwrap());
        let (always_set, ever_set) = uuids.fold((u128::MAX, 0), |(all, any), uuid| (all & uuid, any | uuid));
        assert_eq!(format!("{always_set:032x}"), "00000000000040008000000000000000");
        assert_eq!(format!("{ever_set:032x}"), "ffffffffffff4fffbfffffffffffffff");
    }
}
