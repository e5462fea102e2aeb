//! The state has no rows of issued tokens yet.

use crate::{
    state::{
        TenantId, View,
        access::Permissions,
        accounts::{CredentialId, TokenHash},
    },
    storage::StoreError,
};

pub(super) trait Pending {
    fn revocations(&self, _: TenantId) -> u64 {
        0
    }

    fn credential(&self, _: TenantId, _: &CredentialId, _: &TokenHash) -> Result<Option<Permissions>, StoreError> {
        Ok(None)
    }
}

impl Pending for View {}
