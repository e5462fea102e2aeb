//! A bearer token that may be the password of a grant.
//!
//! It has no signature, so anyone can present one. It is compared with the tenant's grants for each request, and enters no shared cache.

use constant_time_eq::constant_time_eq;
use kvfleet_api::access::PasswordHmac;
use kvfleet_identity::password::{self, CheckedPassword};

use crate::{config::is_dns_label, state::access::Holder};

#[derive(Debug)]
pub struct GrantPassword {
    tenant: String,
    /// Whether the password's prefix is `tenant`.
    has_prefix: bool,
    hash: PasswordHmac,
}

impl GrantPassword {
    /// Binds a password to the tenant that its request has `named`, or else to that of its prefix. Returns `None` if no grant can have it.
    pub(super) fn new(text: &str, named: Option<&str>) -> Option<Self> {
        let tenant = named.or(password::prefix(text)).filter(|name| is_dns_label(name))?;
        let CheckedPassword { hash, has_prefix } = password::check(tenant, text)?;
        let tenant = tenant.to_owned();
        Some(GrantPassword { tenant, has_prefix, hash })
    }

    pub fn tenant(&self) -> &str {
        &self.tenant
    }

    /// Whether another request with the same password is for the same tenant.
    pub(super) fn is_for(&self, named: Option<&str>) -> bool {
        named.map_or(self.has_prefix, |name| name == self.tenant)
    }

    /// Whether a grant for `holder` has this password.
    pub fn is(&self, holder: &Holder) -> bool {
        matches!(holder, Holder::Password { hash } if constant_time_eq(&hash.0, &self.hash.0))
    }
}
