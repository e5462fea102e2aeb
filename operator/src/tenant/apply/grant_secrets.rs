//! Writes the Secrets of a Tenant's grants, and deletes those that no grant needs.
//!
//! The Secrets are handled concurrently, and a failure affects only its own grant. Obsolete ones are found by their label, because status
//! lacks a Secret that was written just before a crash.

use std::collections::BTreeMap;

use futures::future::join_all;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt, api::ListParams};
use kvfleet_api::{access::Holder, tenant::TenantReport};
use kvfleet_crds::{
    Tenant,
    names::{ANNOTATION_GRANT, LABEL_GRANT_OF},
};
use serde_json::json;

use super::{objects::SecretBuilder, owned_secret};
use crate::{
    error::{Error, chain},
    tenant::{
        names::TenantNames,
        observe::input::ReconcileInput,
        status::outcome::{CredentialsState, GrantSecrets},
        validate::grants::resolve,
    },
};

/// The name of each grant's Secret, by the grant's name.
pub type SecretNames = BTreeMap<String, String>;

/// Returns the Secret of each stored grant that has a token.
///
/// A grant whose edit is not stored keeps its previous Secret. Its token still has the old permissions, which were not meant for the
/// readers of the new one.
pub fn secret_names(tenant: &Tenant, names: &TenantNames, stored: &TenantReport) -> SecretNames {
    let resolved = resolve(tenant, &stored.access);
    let specs = &tenant.spec.grants;
    let with_token = stored.access.grants.iter().filter(|grant| grant.holder == Holder::Token);
    let entries = with_token.filter_map(|grant| {
        let spec = specs.iter().find(|spec| spec.name == grant.name)?;
        if resolved.access.grants.contains(grant) && !resolved.errors.contains_key(&grant.name) {
            return Some((grant.name.clone(), spec.secret_name.clone()?));
        }
        let mut statuses = tenant.status.iter().flat_map(|status| &status.grants);
        let previous = statuses.find(|status| status.name == grant.name)?.secret_name.clone()?;
        let is_reassigned = |other: &kvfleet_crds::tenant::Grant| other.name != grant.name && other.secret_name.as_ref() == Some(&previous);
        (previous != names.secret && !specs.iter().any(is_reassigned)).then(|| (grant.name.clone(), previous))
    });
    entries.collect()
}

/// Writes the Secrets in `wanted` and deletes the others. Returns their states and the first error. Without a builder it only deletes.
///
/// `cached` is the hash of the Secrets that are known to be up to date, with no obsolete one left.
pub async fn apply(
    input: &ReconcileInput<'_>,
    builder: Option<&SecretBuilder<'_>>,
    wanted: &SecretNames,
    cached: &mut Option<String>,
) -> (GrantSecrets, Option<Error>) {
    let ReconcileInput { shared, names, .. } = input;
    let build = |(grant, name): (&String, &String)| Some((grant.clone(), builder?.grant(grant, name)?));
    let desired: Vec<(String, Secret)> = wanted.iter().filter_map(build).collect();
    let hash = crate::hash::short(json!([wanted, desired]).to_string().as_bytes());
    let is_cached = cached.take().is_some_and(|cached| cached == hash);
    let writes = desired.into_iter().map(|(grant, secret)| async move {
        let name = secret.name_any();
        let write = Box::pin(owned_secret::write(input, secret, "the grant's secretName"));
        let result = if is_cached {
            Ok(CredentialsState::Written)
        } else {
            shared.bindings.with(&names.namespace, write).await
        };
        (grant, name, result)
    });
    let mut secrets = GrantSecrets::default();
    let mut failure = None;
    for (grant, name, result) in join_all(writes).await {
        let state = result.unwrap_or_else(|error| {
            let state = CredentialsState::Failed(chain(&error));
            failure.get_or_insert(error);
            state
        });
        secrets.states.insert(grant, (name, state));
    }
    let is_written = |grant: &String| matches!(secrets.states.get(grant), Some((_, CredentialsState::Written)));
    let is_complete = wanted.keys().all(is_written);
    if !is_cached {
        // After a rename, the old Secret is kept until the new one is written.
        let is_needed = |name: &String, grant: Option<&String>| {
            *name == names.secret
                || wanted.values().any(|wanted| wanted == name)
                || grant.is_some_and(|grant| wanted.contains_key(grant) && !is_written(grant))
        };
        let removal = Box::pin(remove_unless(input, is_needed));
        if let Err(error) = shared.bindings.with(&names.namespace, removal).await {
            secrets.removal_error = Some(chain(&error));
            failure.get_or_insert(error);
        }
    }
    *cached = (is_complete && failure.is_none()).then_some(hash);
    (secrets, failure)
}

/// Deletes the Secrets of the Tenant's grants, except those for whose name and grant `is_needed` returns true. Tries all of them, and
/// returns the first error.
pub async fn remove_unless(input: &ReconcileInput<'_>, is_needed: impl Fn(&String, Option<&String>) -> bool) -> Result<(), Error> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let selector = ListParams::default().labels(&format!("{LABEL_GRANT_OF}={}", tenant.uid().unwrap_or_default()));
    let listed = Api::<Secret>::namespaced(shared.context.client.clone(), &names.namespace)
        .list_metadata(&selector)
        .await
        .map_err(Error::kubernetes(format!(
            "list the Secrets of the grants of Tenant {}",
            names.owner
        )))?;
    let mut obsolete = listed.items;
    obsolete.retain(|secret| !is_needed(&secret.name_any(), secret.annotations().get(ANNOTATION_GRANT)));
    let obsolete: Vec<String> = obsolete.iter().map(ResourceExt::name_any).collect();
    if !obsolete.is_empty() {
        input.confirm().await?;
    }
    let removals = obsolete.iter().map(|name| owned_secret::remove(&shared.context, tenant, name));
    join_all(removals).await.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures::{stored_with_grants, tenant};

    #[test]
    fn token_reaches_a_new_secret_only_with_the_new_permissions() {
        let stored = stored_with_grants("{name: ops, secretName: old, admin: true}");
        for (grants, expected) in [
            ("{name: ops, secretName: new, admin: true}", Some("new")),
            ("{name: ops, secretName: new, rules: [{scopes: [read]}]}", Some("old")),
            (
                "{name: ops, secretName: new, rules: [{scopes: [read]}], expiresAt: soon}",
                Some("old"),
            ),
            ("{name: ops, secretName: new}, {name: other, secretName: old, admin: true}", None),
            ("", None),
        ] {
            let mut tenant = tenant("name: acme", &format!("grants: [{grants}]"));
            tenant.status = serde_yaml::from_str("grants: [{name: ops, state: Active, secretName: old}]").unwrap();
            let secrets = secret_names(&tenant, &TenantNames::of(&tenant, None), &stored);
            assert_eq!(Vec::from_iter(secrets.into_values()), Vec::from_iter(expected), "{grants}");
        }
    }
}
