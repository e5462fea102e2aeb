//! Adopts the tokens and the Secrets of an earlier Tenant with the same namespace and name.
//!
//! Members bind tokens to the uid in the tenant's configuration. A restored Tenant has a new uid, so it records the stored one in
//! `status.predecessorUid` and keeps using that. The proof is a Secret without a controller that holds a valid token: its own or a
//! grant's. A normal deletion removes the Secrets, so it still revokes all tokens.

use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
    runtime::events::EventType,
};
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{
    Tenant,
    names::{ClusterNames, LABEL_CLUSTER, LABEL_MANAGED_BY, MANAGER, tenant_endpoint},
};
use kvfleet_identity::{KeySet, Signer};
use serde_json::{json, value::RawValue};

use crate::{
    error::Error,
    runtime::apply::{
        adoption::{adopt, controller},
        controller_of,
    },
    tenant::{
        names::{TenantNames, is_own},
        observe::{fetch::TenantObservation, input::ReconcileInput},
    },
};

/// Records the predecessor's uid in status if one of its Secrets holds a valid token. Returns whether status was written.
///
/// # Errors
/// Fails if a read or the status write fails, or the input is stale. The caller must not place the Tenant then, because that would revoke
/// the tokens.
pub async fn inherit_tokens(observed: &TenantObservation<'_>) -> Result<bool, Error> {
    let ReconcileInput { shared, tenant, names, .. } = observed.input;
    let Some(cluster) = &observed.cluster else { return Ok(false) };
    let Some(stored) = observed.lookup.stored() else { return Ok(false) };
    let Some(shard) = observed.lookup.shard() else { return Ok(false) };
    if observed.consent.is_err() || stored.config.owner != names.owner || is_own(tenant, stored) {
        return Ok(false);
    }
    let context = &shared.context;
    // The Tenant already controls the Secret if its status was erased after an adoption.
    let is_controlled =
        |secret: &Secret| controller(&secret.metadata).is_some_and(|owner| Some(&owner.uid) == tenant.metadata.uid.as_ref());
    let of_grants = tenant.spec.grants.iter().filter_map(|grant| grant.secret_name.as_ref());
    let mut secrets = Vec::new();
    for name in std::iter::once(&names.secret).chain(of_grants).cloned().collect::<Vec<_>>() {
        let secret = observed.input.read_secret(&name).await?;
        secrets.extend(secret.filter(|secret| is_orphan(secret, names) || is_controlled(secret)));
    }
    if secrets.is_empty() {
        return Ok(false);
    }
    let cluster_id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref());
    let cluster_id = cluster_id.ok_or_else(|| Error::Pending("the cluster has no id yet".to_owned()))?;
    let signer = shared.signers.get(cluster).await?;
    let published = shared.signers.published(cluster).await?;
    secrets.iter_mut().for_each(|secret| sign_again(secret, &published, &signer));
    let valid = valid_tokens(stored, cluster_id, shard, &signer);
    let Some(proof) = secrets.iter().find(|secret| holds_any(secret, &valid)) else {
        return Ok(false);
    };
    observed.input.confirm().await?;
    let name = tenant.name_any();
    let change = json!({ "metadata": { "resourceVersion": tenant.resource_version() }, "status": { "predecessorUid": stored.config.uid } });
    Api::<Tenant>::namespaced(context.client.clone(), &names.namespace)
        .patch_status(&name, &PatchParams::default(), &Patch::Merge(change))
        .await
        .map_err(Error::kubernetes(format!("write the predecessor into the status of Tenant {name}")))?;
    let note = format!(
        "the Secret {} holds a token of an earlier Tenant of this name, which stays valid: to revoke it, set credentials.minGeneration to {}",
        proof.name_any(),
        stored.config.credential_generation.saturating_add(1)
    );
    context.event(&**tenant, EventType::Normal, "TokenAdopted", "Reconcile", note).await;
    Ok(true)
}

/// Makes the Tenant the controller of the Secret `name` if that is an orphan of the same tenant. Returns whether it did. Fails with
/// [`Error::Pending`] if the Tenant is being deleted.
pub async fn adopt_secret(input: &ReconcileInput<'_>, name: &str) -> Result<bool, Error> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let Some(secret) = input.read_secret(name).await?.filter(|secret| is_orphan(secret, names)) else {
        return Ok(false);
    };
    input.confirm().await?;
    adopt::<Secret>(&shared.context, &secret.metadata, &controller_of(&**tenant)?).await?;
    Ok(true)
}

/// The endpoint names the KvCluster, its namespace and the tenant, so the Secret of another tenant never matches.
fn is_orphan(secret: &Secret, names: &TenantNames) -> bool {
    let label = |key| secret.labels().get(key).map(String::as_str);
    controller(&secret.metadata).is_none()
        && label(LABEL_MANAGED_BY) == Some(MANAGER)
        && label(LABEL_CLUSTER) == Some(names.cluster.1.as_str())
        && entry(secret, "endpoint").is_some_and(|endpoint| is_endpoint_of(&String::from_utf8_lossy(endpoint), names))
}

/// Accepts the endpoint of every TLS mode, because a restored KvCluster has no `status.tls` at first. A host from `tls.dnsNames` does not
/// identify the KvCluster, so only the path is compared then.
fn is_endpoint_of(endpoint: &str, names: &TenantNames) -> bool {
    let Some(address) = endpoint.strip_prefix("https://") else {
        return endpoint == names.endpoint;
    };
    let service = format!("{}.{}.svc", ClusterNames::new(&names.cluster.1).client_service(), names.cluster.0);
    let host = address.strip_suffix(&tenant_endpoint("", &names.tenant));
    host.is_some_and(|host| host.starts_with(&service) || !host.contains(".svc"))
}

/// Returns the tenant's own token and those of its grants, during an overlap also of the previous generation. Signing is deterministic, so
/// a Secret's token is valid if it equals one of them.
fn valid_tokens(stored: &TenantReport, cluster_id: &str, shard: u32, signer: &Signer) -> Vec<String> {
    let previous = stored.config.previous_credential_issued_at.map(|issued_at| {
        let mut previous = stored.clone();
        previous.config.credential_generation = stored.config.credential_generation.saturating_sub(1);
        previous.credential_issued_at = issued_at;
        previous
    });
    let mut tokens = Vec::new();
    for report in previous.iter().chain([stored]) {
        tokens.extend(report.own_claims(cluster_id, shard).map(|claims| signer.sign(&claims)));
        let of_grants = report
            .access
            .grants
            .iter()
            .filter_map(|grant| report.grant_claims(cluster_id, shard, &grant.name));
        tokens.extend(of_grants.map(|claims| signer.sign(&claims)));
    }
    tokens
}

/// Replaces a token of any published key with that of `signer`, so that it is recognised during a rotation of the signing key.
fn sign_again(secret: &mut Secret, published: &KeySet, signer: &Signer) {
    if let Some(token) = secret.data.as_mut().and_then(|data| data.get_mut("token"))
        && let Ok(claims) = published.verify::<Box<RawValue>>(&String::from_utf8_lossy(&token.0))
    {
        token.0 = signer.sign(&claims).into_bytes();
    }
}

fn holds_any(secret: &Secret, tokens: &[String]) -> bool {
    tokens.iter().any(|token| entry(secret, "token") == Some(token.as_bytes()))
}

fn entry<'a>(secret: &'a Secret, key: &str) -> Option<&'a [u8]> {
    secret.data.as_ref()?.get(key).map(|value| value.0.as_slice())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

    use super::*;
    use crate::tenant::{
        apply::objects::{Connection, SecretBuilder},
        fixtures::{cluster, stored_with_grants, tenant},
    };

    fn signer() -> Arc<Signer> {
        Arc::new(Signer::from_pem(&Signer::generate().unwrap()).unwrap())
    }

    fn orphans<'a>(names: &'a TenantNames, stored: &'a TenantReport) -> SecretBuilder<'a> {
        SecretBuilder {
            redis: crate::tenant::observe::redis_port::RedisPort::Off,
            template: kvfleet_crds::tenant::SecretTemplate::default(),
            names,
            owner: OwnerReference::default(),
            connection: Connection::of(names, &cluster("")),
            cluster_id: "id",
            stored,
            shard: 0,
            signer: signer(),
        }
    }

    #[test]
    fn the_secret_of_another_tenant_or_controller_is_not_adopted() {
        let acme = TenantNames::of(&tenant("name: acme", ""), None);
        let stored = stored_with_grants("");
        let mut secret = orphans(&acme, &stored).own();
        assert!(is_orphan(&secret, &acme));
        for (host, tenant, expected) in [
            ("prod.apps.svc", "acme", true),
            ("kv.example.org", "acme", true),
            ("prod.storage.svc", "acme", false),
            ("kv.example.org", "rival", false),
        ] {
            let endpoint = format!("https://{host}:8080/api/v1/tenants/{tenant}");
            assert_eq!(is_endpoint_of(&endpoint, &acme), expected, "{endpoint}");
        }
        let other = tenant("name: rival", "credentials: {secretName: acme-kv-credentials}");
        assert!(!is_orphan(&secret, &TenantNames::of(&other, None)));
        let mut remote = tenant("name: acme", "");
        remote.spec.cluster_ref.namespace = Some("storage".to_owned());
        assert!(!is_orphan(&secret, &TenantNames::of(&remote, None)));
        secret.owner_references_mut()[0].controller = Some(true);
        assert!(!is_orphan(&secret, &acme));
    }

    #[test]
    fn token_of_the_previous_signing_key_is_inherited_only_while_that_is_published() {
        let names = TenantNames::of(&tenant("name: acme", ""), None);
        let stored = stored_with_grants("");
        let new = signer();
        let old = orphans(&names, &stored);
        for (published, expected) in [(old.signer.key_set(), true), (new.key_set(), false)] {
            let mut secret = old.own();
            sign_again(&mut secret, &published, &new);
            assert_eq!(holds_any(&secret, &valid_tokens(&stored, "id", 0, &new)), expected);
        }
    }

    #[test]
    fn only_a_token_that_members_accept_is_inherited() {
        let names = TenantNames::of(&tenant("name: acme", ""), None);
        let original = stored_with_grants("{name: ops, secretName: ops, admin: true}");
        let orphans = orphans(&names, &original);
        let secrets = [orphans.own(), orphans.grant("ops", "ops").unwrap()];
        let hold = |stored: &TenantReport, key: &Signer| {
            secrets
                .each_ref()
                .map(|secret| holds_any(secret, &valid_tokens(stored, "id", 0, key)))
        };
        let mut stored = original.clone();
        let key = &orphans.signer;
        assert_eq!((hold(&stored, key), hold(&stored, &signer())), ([true, true], [false, false]));
        stored.config.credential_generation = 2;
        stored.credential_issued_at = 50;
        assert_eq!(hold(&stored, key), [false, false], "revoked");
        stored.config.previous_credential_issued_at = Some(0);
        assert_eq!(hold(&stored, key), [true, true], "in the overlap of a rotation");
        stored.access.own_token = false;
        assert_eq!(hold(&stored, key), [false, true]);
        stored.grant_revisions.insert("ops".to_owned(), 900);
        assert_eq!(hold(&stored, key), [false, false], "the grant was removed and added again");
    }
}
