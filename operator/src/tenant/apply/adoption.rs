//! Adopts the tokens and the Secret of an earlier Tenant with the same namespace and name.
//!
//! Members bind tokens to the uid in the tenant's configuration. A restored Tenant has a new uid, so it records the stored one in
//! `status.predecessorUid` and keeps using that. The proof is a Secret without a controller that holds a valid token. A normal deletion
//! removes the Secret, so it still revokes all tokens.

use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
    runtime::events::EventType,
};
use kvfleet_api::{tenant::TenantStatus, token::Claims};
use kvfleet_crds::{
    Tenant,
    names::{LABEL_CLUSTER, LABEL_MANAGED_BY, MANAGER},
};
use kvfleet_identity::Signer;
use serde_json::json;

use super::objects::claims;
use crate::{
    error::Error,
    runtime::{
        adoption::{adopt, controller},
        apply::controller_of,
        context::Context,
    },
    tenant::{
        names::{TenantNames, is_own},
        observe::{fetch::TenantObservation, input::ReconcileInput},
    },
};

/// Records the predecessor's uid in status if its Secret holds a valid token. Returns whether status was written.
///
/// # Errors
/// Fails if a read or the status write fails, or the input is stale. The caller must not place the Tenant then, because that would revoke
/// the tokens.
pub async fn inherit_tokens(observed: &TenantObservation<'_>) -> Result<bool, Error> {
    let ReconcileInput { shared, tenant, names, .. } = observed.input;
    let (Some(cluster), Some(stored), Some(shard)) = (&observed.cluster, observed.lookup.stored(), observed.lookup.shard()) else {
        return Ok(false);
    };
    if observed.consent.is_err() || stored.config.owner != names.owner || is_own(tenant, stored) {
        return Ok(false);
    }
    let context = &shared.context;
    let secret = shared.bindings.with(&names.namespace, read(context, names)).await?;
    // The Tenant already controls the Secret if its status was erased after an adoption.
    let is_controlled =
        |secret: &Secret| controller(&secret.metadata).is_some_and(|owner| Some(&owner.uid) == tenant.metadata.uid.as_ref());
    let Some(secret) = secret.filter(|secret| is_orphan(secret, names) || is_controlled(secret)) else {
        return Ok(false);
    };
    let cluster_id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref());
    let cluster_id = cluster_id.ok_or_else(|| Error::Pending("the cluster has no id yet".to_owned()))?;
    let signer = shared.signers.get(cluster).await?;
    if !holds_valid_token(&secret, claims(cluster_id, stored, shard), stored, &signer) {
        return Ok(false);
    }
    observed.input.confirm().await?;
    let name = tenant.name_any();
    let change = json!({ "metadata": { "resourceVersion": tenant.resource_version() }, "status": { "predecessorUid": stored.config.uid } });
    Api::<Tenant>::namespaced(context.client.clone(), &names.namespace)
        .patch_status(&name, &PatchParams::default(), &Patch::Merge(change))
        .await
        .map_err(Error::kubernetes(format!("write the predecessor into the status of Tenant {name}")))?;
    let note = format!(
        "the Secret {} holds a token of an earlier Tenant of this name, which stays valid: to revoke it, set credentials.minGeneration to {}",
        names.secret,
        stored.config.credential_generation.saturating_add(1)
    );
    context.event(&**tenant, EventType::Normal, "TokenAdopted", "Reconcile", note).await;
    Ok(true)
}

/// Makes the Tenant the controller of its Secret if that is an orphan of the same tenant. Returns whether it did. Fails with
/// [`Error::Pending`] if the Tenant is being deleted.
pub async fn adopt_secret(input: &ReconcileInput<'_>) -> Result<bool, Error> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let Some(secret) = read(&shared.context, names).await?.filter(|secret| is_orphan(secret, names)) else {
        return Ok(false);
    };
    input.confirm().await?;
    adopt::<Secret>(&shared.context, &secret.metadata, &controller_of(&**tenant)?).await?;
    Ok(true)
}

async fn read(context: &Context, TenantNames { namespace, secret, .. }: &TenantNames) -> Result<Option<Secret>, Error> {
    let live = Api::<Secret>::namespaced(context.client.clone(), namespace).get_opt(secret).await;
    live.map_err(Error::kubernetes(format!("read Secret {namespace}/{secret}")))
}

/// The endpoint names the KvCluster, its namespace and the tenant, so the Secret of another tenant never matches.
fn is_orphan(secret: &Secret, names: &TenantNames) -> bool {
    let label = |key| secret.labels().get(key).map(String::as_str);
    controller(&secret.metadata).is_none()
        && label(LABEL_MANAGED_BY) == Some(MANAGER)
        && label(LABEL_CLUSTER) == Some(names.cluster.1.as_str())
        && entry(secret, "endpoint") == Some(names.endpoint.as_bytes())
}

/// Signing is deterministic, so a valid token equals the current one or, during an overlap, the previous one.
fn holds_valid_token(secret: &Secret, current: Claims, stored: &TenantStatus, signer: &Signer) -> bool {
    let previous = stored.config.previous_credential_issued_at.map(|iat| Claims {
        r#gen: current.r#gen.saturating_sub(1),
        iat,
        ..current.clone()
    });
    let mut valid = previous.into_iter().chain([current]);
    valid.any(|claims| entry(secret, "token") == Some(signer.sign(&claims).as_bytes()))
}

fn entry<'a>(secret: &'a Secret, key: &str) -> Option<&'a [u8]> {
    secret.data.as_ref()?.get(key).map(|value| value.0.as_slice())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

    use super::*;
    use crate::tenant::{
        apply::objects::{SecretInput, secret},
        fixtures::{stored_tenant, tenant},
    };

    fn signer() -> Signer {
        Signer::from_pem(&Signer::generate().unwrap()).unwrap()
    }

    fn orphan(names: &TenantNames, stored: &TenantStatus, signer: &Signer) -> Secret {
        let credentials = SecretInput {
            name: &names.secret,
            namespace: &names.namespace,
            owner: OwnerReference::default(),
            cluster: &names.cluster.1,
            cluster_id: "id",
            endpoint: &names.endpoint,
            stored,
            shard: 0,
        };
        secret(credentials, signer)
    }

    #[test]
    fn the_secret_of_another_tenant_or_controller_is_not_adopted() {
        let acme = TenantNames::of(&tenant("name: acme", ""));
        let mut secret = orphan(&acme, &stored_tenant(), &signer());
        assert!(is_orphan(&secret, &acme));
        let other = tenant("name: rival", "credentials: {secretName: acme-kv-credentials}");
        assert!(!is_orphan(&secret, &TenantNames::of(&other)));
        let mut remote = tenant("name: acme", "");
        remote.spec.cluster_ref.namespace = Some("storage".to_owned());
        assert!(!is_orphan(&secret, &TenantNames::of(&remote)));
        secret.owner_references_mut()[0].controller = Some(true);
        assert!(!is_orphan(&secret, &acme));
    }

    #[test]
    fn only_a_token_that_members_accept_is_inherited() {
        let (key, names) = (signer(), TenantNames::of(&tenant("name: acme", "")));
        let secret = orphan(&names, &stored_tenant(), &key);
        let holds = |stored: &TenantStatus, key| holds_valid_token(&secret, claims("id", stored, 0), stored, key);
        let mut stored = stored_tenant();
        assert!(holds(&stored, &key));
        let other_key = signer();
        assert!(!holds(&stored, &other_key));
        (stored.config.credential_generation, stored.credential_issued_at) = (2, 50);
        assert!(!holds(&stored, &key), "revoked");
        stored.config.previous_credential_issued_at = Some(0);
        assert!(holds(&stored, &key), "in the overlap of a rotation");
    }
}
