//! The caller of a request, and the permissions that a view gives it.

use std::{borrow::Cow, sync::Arc};

use kvfleet_api::{Code, tenant::TenantState};

use super::failure;
use crate::{
    auth::{AuthError, CachedRow, Credential, CredentialKind, IssuedToken, Purpose, unix_seconds},
    protocol::problem::Failure,
    state::{
        Tenant, TenantId, View,
        access::{Grant, Holder, Permissions},
        accounts::{CredentialId, Proof, format_id},
    },
};

/// An authenticated caller, with the tenant that it claims to belong to.
#[derive(Clone, Debug)]
pub struct Principal {
    credential: Arc<Credential>,
    /// The permanent id on this shard. The id in a token may be that of another shard, where it means another tenant.
    id: TenantId,
    initial: InitialTenant,
    /// The tenant's name, if the credential has none.
    name: Option<Arc<str>>,
}

/// The state of a principal's tenant when the principal was created. It saves a request further lookups, and authorises nothing.
#[derive(Clone, Copy, Debug)]
pub struct InitialTenant {
    pub storage_id: TenantId,
    pub weight: u32,
    /// The shard that the tenant was created on, if it has moved.
    pub origin_shard: Option<u32>,
    pub is_departing: bool,
}

/// The permissions of a principal in one view.
pub(super) struct Rights<'a> {
    pub(super) permissions: Cow<'a, Permissions>,
    /// The grants that the permissions come from.
    grants: Vec<&'a Grant>,
}

impl Principal {
    /// Binds a token to the tenant of its name and origin, or any other credential to the tenant that its request names.
    pub fn new(credential: &Arc<Credential>, tenant: &Tenant) -> Self {
        Principal {
            credential: Arc::clone(credential),
            id: tenant.permanent_id(),
            initial: InitialTenant {
                storage_id: tenant.id,
                weight: tenant.weight(),
                origin_shard: tenant.origin.map(|origin| origin.shard),
                is_departing: tenant.departure.is_some(),
            },
            name: matches!(credential.kind, CredentialKind::External(_)).then(|| tenant.name.as_str().into()),
        }
    }

    pub fn initial(&self) -> InitialTenant {
        self.initial
    }

    pub fn credential(&self) -> &Credential {
        &self.credential
    }

    /// Returns the permanent id of the claimed tenant on this shard. The credential may have been revoked.
    pub fn claimed_id(&self) -> TenantId {
        self.id
    }

    /// Returns the tenant name in the credential.
    pub fn claimed_name(&self) -> &str {
        let claimed = self.credential.tenant().map(|tenant| tenant.name);
        let claimed = claimed.or_else(|| Some(self.credential.password()?.tenant()));
        claimed.or(self.name.as_deref()).unwrap_or_default()
    }

    pub(super) fn issued(&self) -> Option<&IssuedToken> {
        match &self.credential.kind {
            CredentialKind::Issued(token) => Some(token),
            _ => None,
        }
    }

    /// Returns the user and the id of the session that the token belongs to.
    pub(super) fn session(&self) -> Option<(&str, u128)> {
        match &self.issued()?.id {
            CredentialId::Session { user, session } => Some((user, *session)),
            CredentialId::Token(_) => None,
        }
    }

    pub(super) fn is_refresh_token(&self) -> bool {
        self.issued().is_some_and(|token| token.purpose == Purpose::Refresh)
    }

    pub(super) fn depends_on_grants(&self) -> bool {
        matches!(
            self.credential.kind,
            CredentialKind::Grant { .. } | CredentialKind::External(_) | CredentialKind::Password(_)
        )
    }

    /// Returns the cached row of an issued token, if it still describes `view`.
    pub(super) fn cached_row(&self, view: &View) -> Option<Arc<CachedRow>> {
        let row = self.issued()?.row.load_full()?;
        match *row {
            // The tenant has left and returned, so its counter is a different one.
            CachedRow::Present { tenant, .. } if tenant != self.id => None,
            CachedRow::Present { revocations, .. } if revocations != view.revocations(self.id) => None,
            _ => Some(row),
        }
    }

    /// Whether a denial with this code needs no confirmation, usually because no newer view can reverse it.
    pub(super) fn is_denial_final(&self, code: Code) -> bool {
        let is_revoked = |token: &IssuedToken| matches!(token.row.load().as_deref(), Some(CachedRow::Revoked));
        match code {
            // Anyone can send a wrong password, so it must not cause a read barrier.
            Code::TokenInvalid if self.credential.password().is_some() => true,
            Code::TenantForbidden | Code::ScopeMissing => !self.depends_on_grants(),
            Code::TokenInvalid | Code::TokenExpired => self.credential.check_current().is_err() || self.issued().is_some_and(is_revoked),
            _ => false,
        }
    }

    /// Returns the claimed tenant if it is active in `view`, and has not left.
    pub(super) fn tenant(&self, view: &View) -> Result<Arc<Tenant>, Failure> {
        // Compare the id too: a recreated tenant of the same name is a different tenant.
        match view.tenant(self.claimed_name()).filter(|tenant| tenant.permanent_id() == self.id) {
            Some(tenant) if tenant.left_for().is_some() => Err(failure::moving()),
            Some(tenant) if tenant.state == TenantState::Active => Ok(tenant),
            _ => Err(no_tenant(&self.credential)),
        }
    }

    /// Returns the principal's permissions in `tenant`. `row` is the current row of an issued token. A refresh token has no permissions.
    pub(super) fn rights<'a>(&'a self, tenant: &'a Tenant, row: Option<&'a CachedRow>) -> Result<Rights<'a>, Failure> {
        let is_current =
            |claims: &kvfleet_api::token::Claims| tenant.config.accepts_token(tenant.credential_issued_at, claims.r#gen, claims.iat);
        let is_live = |grant: &&Grant| grant.expires_at.is_none_or(|expiry| unix_seconds() < expiry);
        let fixed = |permissions| Rights {
            permissions,
            grants: Vec::new(),
        };
        let mut grants = tenant.access.grants.iter();
        match (&self.credential.kind, row) {
            (CredentialKind::Own { claims, permissions }, _) if is_current(claims) && tenant.access.accepts_own_token(claims.iat) => {
                Ok(fixed(Cow::Borrowed(permissions)))
            }
            (CredentialKind::Grant { claims, name, revision }, _) if is_current(claims) => {
                let grant = grants.find(|grant| grant.name == *name && grant.revision == *revision && grant.holder == Holder::Token);
                let grant = Some(grant.ok_or_else(outdated)?).filter(is_live);
                Rights::of(grant.into_iter().collect()).ok_or_else(|| Failure::new(Code::TokenExpired, "the token's grant has expired"))
            }
            (CredentialKind::Own { .. } | CredentialKind::Grant { .. }, _) => Err(outdated()),
            (CredentialKind::Issued(_), _) if self.is_refresh_token() => Ok(fixed(Cow::Owned(Permissions::default()))),
            (CredentialKind::Issued(_), Some(CachedRow::Present { permissions, .. })) => Ok(fixed(Cow::Borrowed(permissions))),
            (CredentialKind::Issued(_), Some(CachedRow::Revoked) | None) => Err(revoked()),
            (CredentialKind::External(identity), _) => {
                Rights::of(grants.filter(|grant| identity.is(&grant.holder)).filter(is_live).collect()).ok_or_else(no_grant)
            }
            (CredentialKind::Password(password), _) => {
                Rights::of(grants.filter(|grant| password.is(&grant.holder)).filter(is_live).collect()).ok_or_else(wrong_password)
            }
        }
    }

    /// Whether the principal may use `tenant`'s share of the member before it is admitted. A password has no signature, so it needs a grant.
    pub fn may_be_scheduled(&self, tenant: &Tenant) -> bool {
        self.credential.password().is_none() || self.rights(tenant, None).is_ok()
    }

    /// Returns the name under which `whoami` and the audit trail show the principal.
    pub(super) fn subject(&self, rights: &Rights<'_>) -> String {
        match &self.credential.kind {
            CredentialKind::Own { .. } => "tenant".to_owned(),
            CredentialKind::Issued(token) => match &token.id {
                CredentialId::Token(id) => format!("token:{}", format_id(*id)),
                CredentialId::Session { user, .. } => format!("user:{user}"),
            },
            CredentialKind::Grant { .. } | CredentialKind::External(_) | CredentialKind::Password(_) => {
                let names: Vec<_> = rights.grants.iter().map(|grant| grant.name.as_str()).collect();
                format!("grant:{}", names.join(","))
            }
        }
    }

    /// Returns the subject for a log line. A token names it even if it is no longer accepted. Other credentials need a grant in `view`.
    pub(super) fn claimed_subject(&self, view: &View) -> Option<String> {
        match &self.credential.kind {
            CredentialKind::Grant { name, .. } => Some(format!("grant:{name}")),
            CredentialKind::Own { .. } | CredentialKind::Issued(_) => Some(self.subject(&Rights::none())),
            CredentialKind::External(_) | CredentialKind::Password(_) => {
                let tenant = self.tenant(view).ok()?;
                let rights = self.rights(&tenant, None).ok()?;
                Some(self.subject(&rights))
            }
        }
    }

    /// Returns the condition that lets the state machine check that the credential, which `tenant` accepts, still holds.
    pub(super) fn proof(&self, tenant: &Tenant) -> Proof {
        let declared = Proof::Declared { revision: tenant.revision };
        self.issued().map_or(declared, |token| Proof::Issued(token.id.clone()))
    }
}

impl<'a> Rights<'a> {
    fn none() -> Self {
        Rights {
            permissions: Cow::Owned(Permissions::default()),
            grants: Vec::new(),
        }
    }

    /// Adds up the permissions of `grants`. Returns `None` if there are none.
    fn of(grants: Vec<&'a Grant>) -> Option<Self> {
        let permissions = match (grants.as_slice(), grants.iter().find(|grant| grant.permissions.admin)) {
            ([], _) => return None,
            ([only], _) | (_, Some(only)) => Cow::Borrowed(&only.permissions),
            (several, None) => Cow::Owned(Permissions {
                admin: false,
                rules: several.iter().flat_map(|grant| grant.permissions.rules.clone()).collect(),
            }),
        };
        Some(Rights { permissions, grants })
    }

    /// Returns the time at which the last of the grants expires, in Unix seconds.
    pub(super) fn expires_at(&self) -> Option<u64> {
        let expiries: Option<Vec<_>> = self.grants.iter().map(|grant| grant.expires_at).collect();
        expiries?.into_iter().max()
    }
}

/// The denial of a credential whose tenant does not exist.
pub(crate) fn no_tenant(credential: &Credential) -> Failure {
    match credential.kind {
        CredentialKind::External(_) => no_grant(),
        CredentialKind::Password(_) => wrong_password(),
        CredentialKind::Issued(_) => revoked(),
        CredentialKind::Own { .. } | CredentialKind::Grant { .. } => outdated(),
    }
}

fn wrong_password() -> Failure {
    failure::unauthenticated(AuthError::WrongPassword)
}

fn outdated() -> Failure {
    let detail = "the token is no longer accepted: it was rotated or revoked, or its grant or tenant was removed; read the token from its \
                  Secret or file again";
    Failure::new(Code::TokenInvalid, detail)
}

pub(super) fn revoked() -> Failure {
    let detail = "the token has been revoked, or its session has ended; get a new token or log in again";
    Failure::new(Code::TokenInvalid, detail)
}

/// The message must not reveal whether the tenant exists.
fn no_grant() -> Failure {
    let detail = "no grant gives this ServiceAccount or OIDC token access to the tenant; check the Tenant's spec.grants, and name the tenant \
                  in the path (not `@me`) or in whoami's `tenant` parameter";
    Failure::new(Code::TenantForbidden, detail)
}
