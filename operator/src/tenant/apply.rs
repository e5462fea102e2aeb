//! Brings a Tenant's objects to what is wanted: first the right to work with Secrets in its namespace, then the Secret; last goes a Secret
//! that the Tenant no longer names.
//!
//! In: the tenant as placed. Out: [`CredentialsState`]. Absent: anyone else's Secret, which is never written over nor deleted.

pub mod adoption;
pub mod binding;
pub mod loads;
pub mod objects;
pub mod place;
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
    names::Names,
    notes::KnownSecret,
    observe::{basis::Basis, fetch::Fetched},
    shared::Shared,
    status::outcome::{Acceptance, CredentialsState, Outcome},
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
use objects::{Credentials, secret};

/// Writes the credentials of a tenant that has its place, also where only an earlier generation was taken. A pause lets nothing through.
pub async fn apply(fetched: &Fetched<'_>, outcome: &mut Outcome, known: &mut KnownSecret) {
    let Basis { shared, tenant, names, .. } = fetched.basis;
    if shared.doubted.lock().remove(&key(&**tenant)) {
        *known = KnownSecret::Nothing;
    }
    let report = &mut outcome.report;
    let found = match (&fetched.cluster, &report.placed) {
        (Some(cluster), Some(placed)) if report.acceptance != Acceptance::Paused => {
            let work = write(fetched.basis, cluster, report.shard, placed, known);
            let found = shared.bindings.with(&names.namespace, work).await;
            if matches!(found, Ok(CredentialsState::Written)) {
                report.token = Some(rotation::delivered(tenant, placed, Timestamp::now()));
            }
            found
        }
        _ if report.credentials == CredentialsState::Written && *known == KnownSecret::Nothing => {
            shared
                .bindings
                .with(&names.namespace, check_exists(&shared.context, tenant, names, known))
                .await
        }
        _ => return,
    };
    match found {
        Ok(CredentialsState::Written) if outcome.is_rotation_postponed => report.credentials = CredentialsState::Overdue,
        Ok(credentials) => report.credentials = credentials,
        Err(error) => {
            report.credentials = CredentialsState::Refused(chain(&error));
            outcome.trouble = Some(error);
        }
    }
}

/// No token can be made now. Status still must not speak of a Secret that is gone.
async fn check_exists(context: &Context, tenant: &Tenant, names: &Names, known: &mut KnownSecret) -> Result<CredentialsState, Error> {
    if owned(context, tenant, &names.secret).await?.is_none() {
        let why = format!(
            "the Secret {} is gone: it is written again once the Tenant is accepted",
            names.secret
        );
        return Ok(CredentialsState::Pending(why));
    }
    *known = KnownSecret::Exists;
    Ok(CredentialsState::Written)
}

async fn write(
    basis: &Basis<'_>,
    cluster: &KvCluster,
    shard: u32,
    placed: &TenantStatus,
    known: &mut KnownSecret,
) -> Result<CredentialsState, Error> {
    let Basis { shared, tenant, names, .. } = basis;
    let name = names.secret.as_str();
    let Some(cluster_id) = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref()) else {
        return Ok(CredentialsState::Pending("the cluster has no identity yet".to_owned()));
    };
    let signer = match shared.signers.of(cluster).await {
        Ok(signer) => signer,
        Err(error @ (Error::Waits(_) | Error::Signer(_))) => return Ok(CredentialsState::Pending(chain(&error))),
        Err(error) => return Err(error),
    };
    let wanted = secret(
        Credentials {
            name,
            namespace: &names.namespace,
            owner: controller_of(&**tenant)?,
            cluster: &names.cluster.1,
            cluster_id,
            endpoint: &names.endpoint,
            placed,
            shard,
        },
        &signer,
    );
    let holds = KnownSecret::Holds(crate::hash::short(json!(wanted).to_string().as_bytes()));
    if *known == holds {
        return Ok(CredentialsState::Written);
    }
    *known = KnownSecret::Nothing;
    let mut applied = apply_after(&shared.context, wanted.clone(), basis.confirm()).await;
    if matches!(applied, Err(Error::NotOwned { .. })) && Box::pin(adopt_secret(basis)).await? {
        applied = Box::pin(apply_after(&shared.context, wanted, basis.confirm())).await;
    }
    match applied {
        Ok(()) => {}
        Err(Error::NotOwned { .. }) => {
            return Ok(CredentialsState::NotOwned(format!(
                "the Secret {name} exists and is not this Tenant's, so it is left alone: delete or rename it, or set credentials.secretName \
                 to another name"
            )));
        }
        // That of a Tenant of the same name which was deleted a moment ago.
        Err(error @ Error::BeingCollected { .. }) => return Ok(CredentialsState::Pending(chain(&error))),
        Err(error) => return Err(error),
    }
    // The name that status still has is one that an earlier spec gave.
    let former = tenant.status.as_ref().and_then(|status| status.credentials_secret.as_deref());
    if let Some(former) = former.filter(|former| *former != name) {
        basis.confirm().await?;
        remove(&shared.context, tenant, former).await?;
    }
    *known = holds;
    Ok(CredentialsState::Written)
}

/// Deletes a Tenant's Secret.
///
/// # Errors
/// [`Error::Kubernetes`]
pub async fn remove_secret(shared: &Shared, tenant: &Tenant, names: &Names) -> Result<(), Error> {
    let work = remove(&shared.context, tenant, &names.secret);
    shared.bindings.with(&names.namespace, work).await
}

/// The uid of a Secret, if it is this Tenant's.
async fn owned(context: &Context, tenant: &Tenant, name: &str) -> Result<Option<String>, Error> {
    let (namespace, _) = key(tenant);
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
    let live = api
        .get_metadata_opt(name)
        .await
        .map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?;
    let Some(live) = live else { return Ok(None) };
    let owned = live
        .owner_references()
        .iter()
        .any(|owner| owner.controller == Some(true) && Some(&owner.uid) == tenant.meta().uid.as_ref());
    Ok(live.uid().filter(|_| owned))
}

/// If it is this Tenant's.
async fn remove(context: &Context, tenant: &Tenant, name: &str) -> Result<(), Error> {
    let Some(uid) = owned(context, tenant, name).await? else {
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
            tracing::info!(namespace, name, "deleted a Secret that is no longer wanted");
            Ok(())
        }
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        Err(error) => Err(Error::kubernetes(format!("delete Secret {namespace}/{name}"))(error)),
    }
}
