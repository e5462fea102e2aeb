//! A token whose signature has been verified, or a password. It says who the caller claims to be; `app` decides what that allows.

use std::time::{SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwapOption;
use kvfleet_api::token::Claims;

use super::{external::ExternalIdentity, grant_password::GrantPassword, key_status::KeyStatus};
use crate::state::{
    Tenant, TenantId,
    access::{Permissions, Rule, Scope},
    accounts::{CredentialId, TokenHash},
};

/// Approximate memory of a cached credential without its rules and external claims, in bytes.
const BASE_BYTES: u64 = 640;

/// The reason that a request could not be authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    #[error("send the tenant's token as `Authorization: Bearer <token>`")]
    Missing,
    /// The token is malformed or was not signed with a trusted key.
    #[error("the token is not accepted: {0}")]
    Invalid(&'static str),
    /// The token names a trusted issuer, but none of its known keys.
    #[error("the token is not accepted: it is signed with a key that its issuer has not published, or only just now")]
    UnknownIssuerKey,
    #[error("the token has expired; get a new one")]
    Expired,
    /// The message must not reveal whether the tenant exists.
    #[error(
        "the token is not accepted: it is not a signed JWT, nor a password of the tenant; unless a password starts with `TENANT_`, name \
         its tenant in the URL or as the Redis user name"
    )]
    WrongPassword,
}

#[derive(Debug)]
pub struct Credential {
    pub kind: CredentialKind,
    /// The time from which the token is rejected, in Unix seconds.
    pub valid_until: Option<u64>,
    pub(super) key: KeyStatus,
}

#[derive(Debug)]
pub enum CredentialKind {
    /// The tenant's own token. Its scopes apply to all keys.
    Own {
        claims: Claims,
        permissions: Permissions,
    },
    /// The token of the grant that was added at `revision`.
    Grant {
        claims: Claims,
        name: String,
        revision: u64,
    },
    Issued(IssuedToken),
    External(ExternalIdentity),
    Password(GrantPassword),
}

/// The tenant that a token names, by the shard and the id that it was created with.
#[derive(Clone, Copy, Debug)]
pub struct ClaimedTenant<'a> {
    pub name: &'a str,
    pub id: TenantId,
    pub shard: u32,
}

impl<'a> ClaimedTenant<'a> {
    /// Names a tenant of this member's shard in a new token.
    pub fn of(tenant: &'a Tenant, own_shard: u32) -> Self {
        let name = &tenant.name;
        let (shard, id) = tenant.token_identity(own_shard);
        ClaimedTenant { name, id, shard }
    }
}

impl Credential {
    /// Returns the credential of a tenant's own token.
    pub(super) fn own(claims: Claims, key: KeyStatus) -> Self {
        let has = |name: &str| claims.scope.split(' ').any(|scope| scope == name);
        let scopes = [("read", Scope::Read), ("write", Scope::Write)].into_iter();
        let scopes: Vec<_> = scopes.filter(|(name, _)| has(name)).map(|(_, scope)| scope).collect();
        let rule = (!scopes.is_empty()).then(|| Rule {
            scopes,
            prefix: String::new(),
        });
        let permissions = Permissions {
            admin: false,
            rules: rule.into_iter().collect(),
        };
        Credential {
            valid_until: claims.exp,
            kind: CredentialKind::Own { claims, permissions },
            key,
        }
    }

    pub(super) fn from_password(password: GrantPassword) -> Self {
        Credential {
            kind: CredentialKind::Password(password),
            valid_until: None,
            key: KeyStatus::default(),
        }
    }

    pub fn password(&self) -> Option<&GrantPassword> {
        match &self.kind {
            CredentialKind::Password(password) => Some(password),
            _ => None,
        }
    }

    #[cfg(test)]
    pub(crate) fn from_claims(claims: Claims) -> std::sync::Arc<Self> {
        std::sync::Arc::new(Credential::own(claims, KeyStatus::default()))
    }

    /// Returns the tenant that the token names by its id. An external token or a password names none.
    pub fn tenant(&self) -> Option<ClaimedTenant<'_>> {
        let (name, id, shard) = match &self.kind {
            CredentialKind::Own { claims, .. } | CredentialKind::Grant { claims, .. } => (&claims.sub, TenantId(claims.tid), claims.shard),
            CredentialKind::Issued(token) => (&token.tenant_name, token.tenant, token.shard),
            CredentialKind::External(_) | CredentialKind::Password(_) => return None,
        };
        Some(ClaimedTenant { name, id, shard })
    }

    /// Returns the issue time in Unix seconds, except for an external token or a password.
    pub fn issued_at(&self) -> Option<u64> {
        match &self.kind {
            CredentialKind::Own { claims, .. } | CredentialKind::Grant { claims, .. } => Some(claims.iat),
            CredentialKind::Issued(token) => Some(token.issued_at),
            CredentialKind::External(_) | CredentialKind::Password(_) => None,
        }
    }

    /// Checks that the token has not expired and its key is still trusted. Both may change during a long request.
    pub fn check_current(&self) -> Result<(), AuthError> {
        if self.key.is_removed() {
            return Err(AuthError::Invalid("its signing key has been removed"));
        }
        match self.valid_until {
            Some(expiry) if expiry <= unix_seconds() => Err(AuthError::Expired),
            _ => Ok(()),
        }
    }

    /// Whether verifying the token again may give another result. A removed key may have been added again.
    pub fn is_outdated(&self) -> bool {
        self.key.is_removed() || matches!(&self.kind, CredentialKind::External(identity) if identity.settings.is_removed())
    }

    /// Returns the approximate memory in bytes, including the row that an issued token caches later.
    pub(super) fn bytes(&self) -> u64 {
        BASE_BYTES.saturating_add(match &self.kind {
            CredentialKind::Issued(token) => token.rules_bytes,
            CredentialKind::External(identity) => identity.bytes(),
            _ => 0,
        })
    }
}

/// The use of a token that a member issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Access,
    Refresh,
}

/// A token that a member signed. It counts only while its row holds `hash`.
pub struct IssuedToken {
    pub tenant_name: String,
    pub tenant: TenantId,
    pub shard: u32,
    pub id: CredentialId,
    /// In Unix seconds.
    pub(super) issued_at: u64,
    pub purpose: Purpose,
    pub hash: TokenHash,
    /// The random `jti`, which is stored nowhere else.
    pub(super) secret: String,
    /// The memory that the row's rules need, in bytes.
    pub(super) rules_bytes: u64,
    /// The result of the last lookup of the row.
    pub row: ArcSwapOption<CachedRow>,
}

impl std::fmt::Debug for IssuedToken {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("IssuedToken").field("id", &self.id).finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub enum CachedRow {
    /// The row existed while the revocation counter of the tenant with this permanent id had this value.
    Present {
        tenant: TenantId,
        revocations: u64,
        permissions: Permissions,
    },
    /// An up-to-date view that served the tenant lacked the row. A token is handed out after its row is committed, so this is final.
    Revoked,
}

/// Returns the wall clock in Unix seconds. With a clock before 1970, no token expires.
pub fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs())
}
