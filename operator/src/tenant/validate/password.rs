//! Extracts the password of a grant from its Secret.
//!
//! A Tenant's editor may not be allowed to read that Secret. So every unusable Secret gets the same message, whatever it contains.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kvfleet_crds::{
    names::{LABEL_MANAGED_BY, MANAGER},
    tenant::PasswordSource,
};
use kvfleet_identity::password::{self, CheckedPassword, REQUIREMENTS};
use kvfleet_units::encoding;

/// The password of each grant whose Secret a reconcile tried to read, by the grant's name.
pub type Passwords = BTreeMap<String, Result<CheckedPassword, PasswordError>>;

#[derive(Clone, Debug, thiserror::Error)]
pub enum PasswordError {
    #[error("the Secret {0} does not exist: create it in the Tenant's namespace")]
    Missing(String),
    #[error(
        "the Secret {name} needs the key {key} with {REQUIREMENTS}, and put `{tenant}_` before it. The Secret must be your own, of type \
         Opaque or kubernetes.io/basic-auth"
    )]
    Unusable { name: String, key: String, tenant: String },
    /// The request to the API server failed.
    #[error("{0}")]
    Unreadable(String),
}

/// Returns the password for the tenant of this name.
pub fn extract(tenant: &str, source: &PasswordSource, secret: Option<&Secret>) -> Result<CheckedPassword, PasswordError> {
    let PasswordSource { name, key } = source.clone();
    let secret = secret.ok_or_else(|| PasswordError::Missing(name.clone()))?;
    // The operator's Secrets have public values, such as the endpoint, that would pass as a password.
    let is_foreign = secret.labels().get(LABEL_MANAGED_BY).is_none_or(|manager| manager != MANAGER);
    let is_allowed = is_foreign && matches!(secret.type_.as_deref(), Some("Opaque" | "kubernetes.io/basic-auth"));
    let value = secret.data.as_ref().and_then(|data| data.get(&key)).filter(|_| is_allowed);
    let checked = value.and_then(|value| password::check(tenant, &encoding::decode(&value.0).ok()?));
    checked.ok_or(PasswordError::Unusable {
        tenant: tenant.to_owned(),
        name,
        key,
    })
}
