//! Access control: the permissions of a credential, the grants of a tenant, and the access settings of a member.

mod grant;
mod member;
mod password;
mod rules;

pub use grant::{Grant, GrantClaims, Holder, RequiredClaim, TenantAccess};
pub use member::{AccessReport, AccessSettings, Issuer, IssuerKeySet, PreviousIssuer, TlsMode, file};
pub use password::PasswordHmac;
pub use rules::{InvalidField, Permissions, Rule, Scope, bounds, check_name};
