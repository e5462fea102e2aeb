//! Reads the Secrets in `grants[].passwordFrom`. Only the hashes leave this module, and no reconcile reuses those of another.

use futures::future::join_all;
use kvfleet_crds::tenant::PasswordSource;
use kvfleet_identity::password::CheckedPassword;

use super::input::ReconcileInput;
use crate::{
    error::chain,
    runtime::key::key,
    tenant::validate::password::{PasswordError, Passwords, extract},
};

/// A failure affects only its own grant, so that it cannot delay the revocation of another.
pub async fn read(input: &ReconcileInput<'_>) -> Passwords {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let grants = tenant.spec.grants.iter();
    let (grants, sources): (Vec<_>, Vec<_>) = grants
        .filter_map(|grant| Some((grant.name.clone(), grant.password_from.as_ref()?)))
        .unzip();
    if sources.is_empty() {
        shared.password_secrets.lock().remove(&key(&**tenant));
        return Passwords::new();
    }
    // Registered before the reads, so that no later edit is missed.
    let secrets = sources.iter().map(|source| source.name.clone()).collect();
    shared.password_secrets.lock().insert(key(&**tenant), secrets);
    let passwords = join_all(sources.into_iter().map(|source| read_one(input, source))).await;
    shared.context.secrets.watch_foreign(&names.namespace);
    grants.into_iter().zip(passwords).collect()
}

async fn read_one(input: &ReconcileInput<'_>, source: &PasswordSource) -> Result<CheckedPassword, PasswordError> {
    let secret = input.read_secret(&source.name).await;
    let secret = secret.map_err(|error| PasswordError::Unreadable(chain(&error)))?;
    extract(&input.names.tenant, source, secret.as_ref())
}
