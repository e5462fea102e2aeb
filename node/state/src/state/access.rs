//! Permissions and grants as the state stores them, and their conversion from and to the types of the API.

use bytes::Bytes;
use kvfleet_api::access::{self as api, PasswordHmac};

use super::codec::{
    DecodeError,
    fields::{Message, Output},
    numbered::{choice, message, numbers},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Read,
    Write,
}

numbers!("scope", Scope { 1 = Read, 2 = Write });

/// Allows access to the keys that start with `prefix`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// As declared, so that the operator reads back what it wrote.
    pub scopes: Vec<Scope>,
    pub prefix: String,
}

message!(Rule { 1 = scopes, 2 = prefix });

/// The permissions of a credential.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Permissions {
    /// Allows everything in the tenant.
    pub admin: bool,
    pub rules: Vec<Rule>,
}

message!(Permissions { 1 = admin, 2 = rules });

impl Permissions {
    /// Whether `scope` is allowed on every key that starts with `prefix`. A key is checked as a prefix, which gives the same result.
    pub fn allows(&self, scope: Scope, prefix: &str) -> bool {
        let applies = |rule: &Rule| rule.scopes.contains(&scope) && prefix.starts_with(&rule.prefix);
        self.admin || self.rules.iter().any(applies)
    }

    /// Returns an upper bound of the heap memory in bytes.
    pub fn heap_bytes(&self) -> u64 {
        self.rules.iter().map(|rule| 128 + rule.prefix.len() as u64).sum()
    }
}

/// The callers that a grant applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    Token,
    ServiceAccount { namespace: String, name: String },
    Oidc { issuer: String, claim: String, value: String },
    OidcClaims { issuer: String, claims: Vec<RequiredClaim> },
    Password { hash: PasswordHmac },
}

impl Message for PasswordHmac {
    fn put_body(&self, output: &mut Output) {
        output.put_slice(&self.0);
    }

    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
        let hash = Bytes::take_body(bytes, left)?;
        hash.as_ref().try_into().map(PasswordHmac).map_err(|_| DecodeError::InvalidValue {
            field: "length of a password's hash",
            value: hash.len() as u64,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredClaim {
    pub claim: String,
    pub value: String,
}

message!(RequiredClaim { 1 = claim, 2 = value });

choice!("grant holder", Holder {
    1 = Token,
    2 = ServiceAccount { 1 = namespace, 2 = name },
    3 = Oidc { 1 = issuer, 2 = claim, 3 = value },
    4 = OidcClaims { 1 = issuer, 2 = claims },
    5 = Password { 1 = hash },
});

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub name: String,
    pub holder: Holder,
    pub permissions: Permissions,
    /// Unix seconds.
    pub expires_at: Option<u64>,
    /// The revision that added a grant with this name and holder. 0 in a command.
    pub revision: u64,
}

message!(Grant { 1 = name, 2 = holder, 3 = permissions, 4 = expires_at, 5 = revision });

/// The declared credentials of a tenant. The default, only the tenant's own token, is not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantAccess {
    pub own_token_revoked: bool,
    /// The earliest issue time of the tenant's own token in Unix seconds, which makes its revocation final. `None` in a command.
    pub own_token_since: Option<u64>,
    pub grants: Vec<Grant>,
}

message!(TenantAccess { 1 = own_token_revoked, 2 = own_token_since, 3 = grants });

impl TenantAccess {
    /// Completes a command's declaration from the `stored` one. New grants get `revision`. `issued_at` is the issue time of the current
    /// credential generation.
    pub(super) fn following(mut self, stored: &TenantAccess, revision: u64, issued_at: u64) -> Self {
        for grant in &mut self.grants {
            let same = stored
                .grants
                .iter()
                .find(|old| old.name == grant.name && old.holder == grant.holder);
            grant.revision = same.map_or(revision, |old| old.revision);
        }
        self.own_token_since = stored.own_token_since;
        if self.own_token_revoked && !stored.own_token_revoked {
            self.own_token_since = Some(issued_at.max(stored.own_token_since.unwrap_or(0)).saturating_add(1));
        }
        self
    }

    /// Whether the tenant's own token is accepted if it was issued at this time, in Unix seconds.
    pub fn accepts_own_token(&self, issued_at: u64) -> bool {
        !self.own_token_revoked && issued_at >= self.own_token_since.unwrap_or(0)
    }
}

impl From<&api::Permissions> for Permissions {
    fn from(permissions: &api::Permissions) -> Self {
        let scope = |scope: &api::Scope| match scope {
            api::Scope::Read => Some(Scope::Read),
            api::Scope::Write => Some(Scope::Write),
            _ => None,
        };
        let rule = |rule: &api::Rule| Rule {
            scopes: rule.scopes.iter().filter_map(scope).collect(),
            prefix: rule.prefix.clone(),
        };
        Permissions {
            admin: permissions.admin,
            rules: permissions.rules.iter().map(rule).collect(),
        }
    }
}

impl From<&Permissions> for api::Permissions {
    fn from(permissions: &Permissions) -> Self {
        let scope = |scope: &Scope| match scope {
            Scope::Read => api::Scope::Read,
            Scope::Write => api::Scope::Write,
        };
        let rule = |rule: &Rule| api::Rule::new(rule.scopes.iter().map(scope).collect::<Vec<_>>(), &rule.prefix);
        api::Permissions::new(permissions.admin, permissions.rules.iter().map(rule).collect())
    }
}

impl From<&api::TenantAccess> for TenantAccess {
    fn from(access: &api::TenantAccess) -> Self {
        let grant = |grant: &api::Grant| {
            let holder = match grant.holder.clone() {
                api::Holder::Token => Holder::Token,
                api::Holder::ServiceAccount { namespace, name } => Holder::ServiceAccount { namespace, name },
                api::Holder::Oidc { issuer, claim, value } => Holder::Oidc { issuer, claim, value },
                api::Holder::OidcClaims { issuer, claims } => {
                    let claims = claims
                        .into_iter()
                        .map(|api::RequiredClaim { claim, value, .. }| RequiredClaim { claim, value })
                        .collect();
                    Holder::OidcClaims { issuer, claims }
                }
                api::Holder::Password(hash) => Holder::Password { hash },
                _ => return None,
            };
            Some(Grant {
                name: grant.name.clone(),
                holder,
                permissions: (&grant.permissions()).into(),
                expires_at: grant.expires_at,
                revision: 0,
            })
        };
        TenantAccess {
            own_token_revoked: !access.own_token,
            own_token_since: None,
            grants: access.grants.iter().filter_map(grant).collect(),
        }
    }
}

impl From<&TenantAccess> for api::TenantAccess {
    fn from(access: &TenantAccess) -> Self {
        let mut converted = api::TenantAccess::new(access.grants.iter().map(api::Grant::from).collect());
        converted.own_token = !access.own_token_revoked;
        converted
    }
}

impl From<&Grant> for api::Grant {
    fn from(grant: &Grant) -> Self {
        let holder = match grant.holder.clone() {
            Holder::Token => api::Holder::Token,
            Holder::Password { hash } => api::Holder::Password(hash),
            Holder::ServiceAccount { namespace, name } => api::Holder::ServiceAccount { namespace, name },
            Holder::Oidc { issuer, claim, value } => api::Holder::Oidc { issuer, claim, value },
            Holder::OidcClaims { issuer, claims } => {
                let claims = claims
                    .into_iter()
                    .map(|one| api::RequiredClaim::new(one.claim, one.value))
                    .collect();
                api::Holder::OidcClaims { issuer, claims }
            }
        };
        let mut converted = api::Grant::new(&grant.name, holder, (&grant.permissions).into());
        converted.expires_at = grant.expires_at;
        converted
    }
}
