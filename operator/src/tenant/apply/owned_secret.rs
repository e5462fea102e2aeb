//! Writes and deletes one Secret of a Tenant. A Secret of another owner is never overwritten or deleted.

use k8s_openapi::{api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, Preconditions},
};
use kvfleet_crds::Tenant;

use super::adoption::adopt_secret;
use crate::{
    error::{Error, chain},
    runtime::{
        apply::{adoption::controller, apply_after},
        context::Context,
        key::key,
    },
    tenant::{observe::input::ReconcileInput, status::outcome::CredentialsState},
};

/// Creates, repairs or adopts the Secret. `field` is the spec field that names it.
pub async fn write(input: &ReconcileInput<'_>, desired: Secret, field: &str) -> Result<CredentialsState, Error> {
    let context = &input.shared.context;
    let name = desired.name_any();
    let mut applied = Box::pin(apply_after(context, desired.clone(), input.confirm())).await;
    if matches!(applied, Err(Error::NotOwned { .. })) && Box::pin(adopt_secret(input, &name)).await? {
        applied = Box::pin(apply_after(context, desired, input.confirm())).await;
    }
    match applied {
        Ok(()) => Ok(CredentialsState::Written),
        Err(Error::NotOwned { .. }) => Ok(CredentialsState::NotOwned(format!(
            "the Secret {name} exists and is not owned by this Tenant: delete or rename it, or set {field} to another name"
        ))),
        // The Secret belongs to a recently deleted Tenant of the same name.
        Err(error @ Error::BeingCollected { .. }) => Ok(CredentialsState::Pending(chain(&error))),
        Err(error) => Err(error),
    }
}

/// Returns the metadata of the Secret, if this Tenant controls it.
pub async fn find(context: &Context, tenant: &Tenant, name: &str) -> Result<Option<ObjectMeta>, Error> {
    let (namespace, _) = key(tenant);
    let live = Api::<Secret>::namespaced(context.client.clone(), &namespace)
        .get_metadata_opt(name)
        .await
        .map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?;
    let is_owned = |live: &ObjectMeta| controller(live).is_some_and(|owner| Some(&owner.uid) == tenant.metadata.uid.as_ref());
    Ok(live.map(|live| live.metadata).filter(is_owned))
}

/// Deletes the Secret, if this Tenant controls it.
pub async fn remove(context: &Context, tenant: &Tenant, name: &str) -> Result<(), Error> {
    let Some(live) = find(context, tenant, name).await? else {
        return Ok(());
    };
    let (namespace, _) = key(tenant);
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
    let parameters = DeleteParams::default().preconditions(Preconditions {
        uid: live.uid,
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
