//! The readable form of a tenant's grants.

use kvfleet_api::access::{Holder, PasswordHmac, TenantAccess};

/// Replaces the hash of each password with zeros.
pub(super) fn redacted(stored: &kvfleet_node_state::state::access::TenantAccess) -> TenantAccess {
    let mut access = TenantAccess::from(stored);
    for grant in access.grants.iter_mut().filter(|grant| grant.holder.is_password()) {
        grant.holder = Holder::Password(PasswordHmac([0; 32]));
    }
    access
}
