//! A token whose signature has been verified. It says who the caller claims to be; `app` decides what that allows.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use arc_swap::ArcSwapOption;
use kvfleet_api::token::Claims;
use serde_json::{Map, Value};

use crate::state::{
    TenantId,
    access::{Holder, Permissions, Rule, Scope},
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
    #[error("the token has expired; get a new one")]
    Expired,
}

/// Shared by all credentials that one key has verified, so that removing the key also ends their open streams.
#[derive(Clone, Debug, Default)]
pub struct KeyStatus(Arc<AtomicBool>);

impl KeyStatus {
    pub(super) fn set_removed(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub(super) fn is_removed(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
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
}

/// The tenant that a token names.
#[derive(Clone, Copy, Debug)]
pub struct ClaimedTenant<'a> {
    pub name: &'a str,
    pub id: TenantId,
    pub shard: u32,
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

    #[cfg(test)]
    pub(crate) fn from_claims(claims: Claims) -> Arc<Self> {
        Arc::new(Credential::own(claims, KeyStatus::default()))
    }

    /// Returns the tenant that the token names. An external token names none.
    pub fn tenant(&self) -> Option<ClaimedTenant<'_>> {
        let (name, id, shard) = match &self.kind {
            CredentialKind::Own { claims, .. } | CredentialKind::Grant { claims, .. } => (&claims.sub, TenantId(claims.tid), claims.shard),
            CredentialKind::Issued(token) => (&token.tenant_name, token.tenant, token.shard),
            CredentialKind::External(_) => return None,
        };
        Some(ClaimedTenant { name, id, shard })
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

    /// Returns the approximate memory in bytes, including the row that an issued token caches later.
    pub(super) fn bytes(&self) -> u64 {
        let claim_bytes = |(name, value): &(String, String)| 96 + (name.len() + value.len()) as u64;
        BASE_BYTES.saturating_add(match &self.kind {
            CredentialKind::Issued(token) => token.rules_bytes,
            CredentialKind::External(ExternalIdentity::Oidc { claims, .. }) => claims.iter().map(claim_bytes).sum(),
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
    /// The row existed while the tenant's revocation counter had this value.
    Present { revocations: u64, permissions: Permissions },
    /// An up-to-date view lacked the row. A token is handed out only after its row is committed, so this is final.
    Revoked,
}

/// The verified identity in a ServiceAccount or OIDC token.
#[derive(Debug)]
pub enum ExternalIdentity {
    ServiceAccount {
        namespace: String,
        name: String,
    },
    Oidc {
        /// The issuer's name in `access.json`.
        issuer: String,
        /// Sorted pairs of claim and value, one for each element of an array.
        claims: Vec<(String, String)>,
    },
}

impl ExternalIdentity {
    /// Returns `None` unless `sub` names a ServiceAccount.
    pub(super) fn service_account(claims: &Map<String, Value>) -> Option<Self> {
        let account = claims.get("sub")?.as_str()?.strip_prefix("system:serviceaccount:")?;
        let (namespace, name) = account.split_once(':')?;
        Some(ExternalIdentity::ServiceAccount {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        })
    }

    /// Keeps strings, and numbers and booleans as their JSON text.
    pub(super) fn oidc(issuer: &str, all: &Map<String, Value>) -> Self {
        let text = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        };
        let mut claims = Vec::new();
        // No grant names a longer claim, and each element of an array copies the name.
        for (name, value) in all.iter().filter(|(name, _)| name.len() <= 256) {
            let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            claims.extend(values.iter().filter_map(text).map(|value| (name.clone(), value)));
        }
        claims.sort_unstable();
        claims.dedup();
        ExternalIdentity::Oidc {
            issuer: issuer.to_owned(),
            claims,
        }
    }

    /// Whether a grant for `holder` applies to this identity.
    pub fn is(&self, holder: &Holder) -> bool {
        match (self, holder) {
            (ExternalIdentity::ServiceAccount { namespace, name }, Holder::ServiceAccount { namespace: ns, name: n }) => {
                namespace == ns && name == n
            }
            (ExternalIdentity::Oidc { issuer: own, claims }, Holder::Oidc { issuer, claim, value }) => {
                own == issuer && claims.binary_search_by(|(name, text)| (name, text).cmp(&(claim, value))).is_ok()
            }
            _ => false,
        }
    }
}

/// Returns the wall clock in Unix seconds. With a clock before 1970, no token expires.
pub fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs())
}
