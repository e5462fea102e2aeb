//! Applies a Tenant's Kubernetes objects in order: the RoleBinding for Secrets in its namespace, the credentials Secret, and the deletion
//! of a Secret that the spec no longer names. A Secret of another owner is never overwritten or deleted.

pub mod adoption;
pub mod balancer;
pub mod binding;
pub mod objects;
pub mod placement;
pub mod rotation;
pub mod route;
pub mod signers;
pub mod unsupported;

use k8s_openapi::{api::core::v1::Secret, jiff::Timestamp};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, Preconditions},
};
use kvfleet_api::tenant::TenantStatus;
use kvfleet_crds::{KvCluster, Tenant};
use serde_json::json;

use super::{
    names::TenantNames,
    observe::{fetch::TenantObservation, input::ReconcileInput},
    shared::SharedState,
    state::CachedSecret,
    status::outcome::{Acceptance, ApplyOutcome, CredentialsState},
};
use crate::{
    error::{Error, chain},
    runtime::{
        apply::{apply_after, controller_of},
        context::Context,
        key::key,
    },
};
use adoption::adopt_secret;
use objects::{SecretInput, secret};

/// Writes the credentials of a placed tenant, even if only an earlier generation was accepted. Writes nothing while the cluster is paused.
pub async fn apply(observed: &TenantObservation<'_>, outcome: &mut ApplyOutcome, cached: &mut CachedSecret) {
    let ReconcileInput { shared, tenant, names, .. } = observed.input;
    if shared.dirty_secrets.lock().remove(&key(&**tenant)) {
        *cached = CachedSecret::Unknown;
    }
    let report = &mut outcome.report;
    let result = match (&observed.cluster, &report.stored) {
        (Some(cluster), Some(stored)) if report.acceptance != Acceptance::Paused => {
            let work = write(observed.input, cluster, report.shard, stored, cached);
            let result = shared.bindings.with(&names.namespace, work).await;
            if matches!(result, Ok(CredentialsState::Written)) {
                report.token = Some(rotation::delivered_status(tenant, stored, Timestamp::now()));
            }
            result
        }
        _ if report.credentials == CredentialsState::Written && *cached == CachedSecret::Unknown => {
            shared
                .bindings
                .with(&names.namespace, check_exists(&shared.context, tenant, names, cached))
                .await
        }
        _ => return,
    };
    match result {
        Ok(CredentialsState::Written) if outcome.is_rotation_postponed => report.credentials = CredentialsState::Overdue,
        Ok(credentials) => report.credentials = credentials,
        Err(error) => {
            report.credentials = CredentialsState::Failed(chain(&error));
            outcome.failure = Some(error);
        }
    }
}

/// Checks that the Secret still exists when no token can be issued, so that status does not report a deleted Secret.
async fn check_exists(
    context: &Context,
    tenant: &Tenant,
    names: &TenantNames,
    cached: &mut CachedSecret,
) -> Result<CredentialsState, Error> {
    if owned_uid(context, tenant, &names.secret).await?.is_none() {
        let message = format!(
            "the Secret {} was deleted: it is recreated once the Tenant is accepted",
            names.secret
        );
        return Ok(CredentialsState::Pending(message));
    }
    *cached = CachedSecret::Exists;
    Ok(CredentialsState::Written)
}

async fn write(
    input: &ReconcileInput<'_>,
    cluster: &KvCluster,
    shard: u32,
    stored: &TenantStatus,
    cached: &mut CachedSecret,
) -> Result<CredentialsState, Error> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let name = names.secret.as_str();
    let Some(cluster_id) = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref()) else {
        return Ok(CredentialsState::Pending("the cluster has no id yet".to_owned()));
    };
    let signer = match shared.signers.get(cluster).await {
        Ok(signer) => signer,
        Err(error @ (Error::Pending(_) | Error::Signer(_))) => return Ok(CredentialsState::Pending(chain(&error))),
        Err(error) => return Err(error),
    };
    let desired = secret(
        SecretInput {
            name,
            namespace: &names.namespace,
            owner: controller_of(&**tenant)?,
            cluster: &names.cluster.1,
            cluster_id,
            endpoint: &names.endpoint,
            stored,
            shard,
        },
        &signer,
    );
    let desired_hash = CachedSecret::Hash(crate::hash::short(json!(desired).to_string().as_bytes()));
    if *cached == desired_hash {
        return Ok(CredentialsState::Written);
    }
    *cached = CachedSecret::Unknown;
    let mut applied = apply_after(&shared.context, desired.clone(), input.confirm()).await;
    if matches!(applied, Err(Error::NotOwned { .. })) && Box::pin(adopt_secret(input)).await? {
        applied = Box::pin(apply_after(&shared.context, desired, input.confirm())).await;
    }
    match applied {
        Ok(()) => {}
        Err(Error::NotOwned { .. }) => {
            return Ok(CredentialsState::NotOwned(format!(
                "the Secret {name} exists and is not owned by this Tenant: delete or rename it, or set credentials.secretName to \
                 another name"
            )));
        }
        // The Secret belongs to a recently deleted Tenant of the same name.
        Err(error @ Error::BeingCollected { .. }) => return Ok(CredentialsState::Pending(chain(&error))),
        Err(error) => return Err(error),
    }
    // Status still holds the Secret name of an earlier spec.
    let previous = tenant.status.as_ref().and_then(|status| status.credentials_secret.as_deref());
    if let Some(previous) = previous.filter(|previous| *previous != name) {
        input.confirm().await?;
        remove(&shared.context, tenant, previous).await?;
    }
    *cached = desired_hash;
    Ok(CredentialsState::Written)
}

pub async fn remove_secret(shared: &SharedState, tenant: &Tenant, names: &TenantNames) -> Result<(), Error> {
    let work = remove(&shared.context, tenant, &names.secret);
    shared.bindings.with(&names.namespace, work).await
}

/// Returns the uid of the Secret, if this Tenant controls it.
async fn owned_uid(context: &Context, tenant: &Tenant, name: &str) -> Result<Option<String>, Error> {
    let (namespace, _) = key(tenant);
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
    let live = api
        .get_metadata_opt(name)
        .await
        .map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?;
    let Some(live) = live else { return Ok(None) };
    let is_owned = live
        .owner_references()
        .iter()
        .any(|owner| owner.controller == Some(true) && Some(&owner.uid) == tenant.meta().uid.as_ref());
    Ok(live.uid().filter(|_| is_owned))
}

/// Deletes the Secret, if this Tenant controls it.
async fn remove(context: &Context, tenant: &Tenant, name: &str) -> Result<(), Error> {
    let Some(uid) = owned_uid(context, tenant, name).await? else {
        return Ok(());
    };
    let (namespace, _) = key(tenant);
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
    let parameters = DeleteParams::default().preconditions(Preconditions {
        uid: Some(uid),
        resource_version: None,
    });
    match api.delete(name, &parameters).await {
        Ok(_) => {
            tracing::info!(namespace, name, "deleted an obsolete Secret");
            Ok(())
        }
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        Err(error) => Err(Error::kubernetes(format!("delete Secret {namespace}/{name}"))(error)),
    }
}
