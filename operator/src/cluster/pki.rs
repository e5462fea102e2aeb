//! Manages a cluster's keys and certificates: the Secrets `<cluster>-ca`, `-data-ca`, `-jwt`, `-peer-tls`, `-operator-tls`,
//! `-backup-tls` and `-transfer-tls`.
//!
//! Unlike other objects, they are generated once and then kept. They are shared by all shards, and are reconciled with shard 0.

pub mod access;
mod client_certificates;
mod data_certificate;
mod expiries;
pub mod issuers;
mod signing_key;
mod store;
mod tenant_secrets;
mod trust;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::Resource;
use kvfleet_api::access::file::TOKEN_KEY;
use kvfleet_crds::names::NAMESPACE_BINDING_CLUSTERS;

use self::{
    access::AccessState,
    store::{SecretManager, claim_owners},
};
pub use self::{signing_key::SigningKeyState, store::Origin};
use super::{
    execute::{
        fence,
        trust::{ClientDemand, TrustState},
    },
    observe::Observed,
    validate::Validated,
};
use crate::{
    error::Error,
    runtime::{
        context::Context,
        role_binding::{apply_binding, role_binding},
    },
};

/// Creates missing Secrets, renews certificates that are due, and repairs invalid content that can be regenerated.
pub async fn ensure(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    origin: Origin,
    trust_state: &mut TrustState,
    access_state: &mut AccessState,
    signing_key_state: &mut SigningKeyState,
) -> Result<(), Error> {
    access_state.reset();
    // With `watchNamespaces`, the chart creates the RoleBindings.
    if context.config.watch_namespaces.is_empty() {
        apply_role_binding(context, validated).await?;
    }
    context.secrets.watch(&validated.namespace);
    let names = &validated.names;
    let manager = SecretManager {
        context,
        validated,
        observed,
        origin,
    };
    // Set the owners of both long-lived Secrets before checking either: whatever is wrong with one, the user's next step may be to delete
    // the KvCluster.
    let authority = manager.read_and_own(&names.authority_secret(), &["tls.crt", "tls.key"]).await;
    let signing_key = manager.read_and_own(&names.jwt_secret(), &signing_key::KEYS).await;
    // Runs before the CA check, so that an invalid CA cannot skip it.
    Box::pin(manager.repair_fences()).await?;
    let authority = manager.ensure_authority(authority?).await?;
    let peer = manager.read(&names.peer_tls_secret()).await?.unwrap_or_default();
    // The errors of the next two steps are returned last, so that they do not stop certificate renewal.
    let token_key = match signing_key {
        Ok(stored) => Box::pin(manager.ensure_signing_key(stored, &peer, signing_key_state)).await,
        Err(error) => Err(error),
    };
    let usable_key = token_key.as_ref().ok().cloned().or_else(|| peer.text(TOKEN_KEY));
    let access = match Box::pin(manager.plan_access(&peer, usable_key)).await {
        // Without `access.json`, new members would serve plain HTTP.
        Err(error) if peer.data.is_empty() => return Err(error),
        access => access,
    };
    let files = access
        .as_ref()
        .map_or_else(|_| access::files_in(&peer), |access| access.files.clone());
    trust_state.demand = ClientDemand::of(context, observed);
    let mut clients = Box::pin(manager.read_clients(trust_state.demand)).await;
    let mut certificates = Box::pin(manager.ensure_certificates(authority, &peer, &files, &mut clients, trust_state)).await?;
    let mut access = access?;
    certificates.extend(access.certificate.take());
    Box::pin(access_state.record(context, observed, access)).await;
    certificates.extend(Box::pin(manager.bundle_expiries()).await?);
    trust_state.certificates = Some(certificates);
    token_key?;
    clients.error.map_or(Ok(()), Err)
}

/// The inputs that the Secrets take from the PVCs, for change detection: owner UIDs and fence files.
pub type ClaimInputs = (Vec<String>, fence::FenceFiles);

pub fn claim_inputs(validated: &Validated, observed: &Observed) -> ClaimInputs {
    let claims = observed.all_claims();
    let owners = claim_owners(validated, &claims).into_iter().map(|owner| owner.uid);
    (owners.collect(), fence::files(validated, &claims))
}

/// Grants the operator access to Secrets in this namespace. The RoleBinding is deleted with the last KvCluster.
async fn apply_role_binding(context: &Context, validated: &Validated) -> Result<(), Error> {
    let owners = binding_owners(context, validated);
    let binding = role_binding(NAMESPACE_BINDING_CLUSTERS, &validated.namespace, Some(owners), &context.config);
    apply_binding(context, binding).await
}

/// Always includes this KvCluster: the cache may have regressed to before its creation, and a binding without an owner would never be
/// deleted. Another KvCluster that is missing from the cache adds itself when it is denied access.
fn binding_owners(context: &Context, validated: &Validated) -> Vec<OwnerReference> {
    let clusters = context.caches.clusters(&validated.namespace);
    let own = OwnerReference {
        controller: None,
        block_owner_deletion: None,
        ..validated.owner.clone()
    };
    let mut owners: Vec<_> = clusters.iter().filter_map(|cluster| cluster.owner_ref(&())).chain([own]).collect();
    owners.sort_by(|one, other| one.uid.cmp(&other.uid));
    owners.dedup_by(|one, other| one.uid == other.uid);
    owners
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{
        fixtures::{config, observed},
        validate::validate,
    };

    #[tokio::test]
    async fn binding_is_owned_by_cluster_missing_from_cache() {
        let context = crate::runtime::tests::context(|_| (404, serde_json::Value::Null));
        let validated = validate(&observed("{storage: {size: 1Gi}}"), &config()).unwrap();
        let owners = binding_owners(&context, &validated);
        let actual: Vec<_> = owners.iter().map(|owner| (&owner.uid, owner.controller)).collect();
        assert_eq!(actual, [(&validated.owner.uid, None)]);
    }
}
