//! Access control: the permissions of a credential, the grants of a tenant, and the access settings of a member.

mod grant;
mod member;
mod rules;

pub use grant::{Grant, GrantClaims, Holder, TenantAccess, TenantReport};
pub use member::{AccessReport, AccessSettings, Issuer, TlsMode, file};
pub use rules::{InvalidField, Permissions, Rule, Scope, bounds, check_name};

/// The feature level from which a group supports grants, tokens, users and the audit trail.
pub const LEVEL_ACCESS: u32 = 5;
