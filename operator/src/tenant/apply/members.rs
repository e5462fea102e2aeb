//! The requests that change a tenant on its members. Each needs a [`Confirmation`] that its input is current.

use std::net::SocketAddr;

use kvfleet_api::{
    Code,
    tenant::{DeleteMode, TenantReport, TenantRequest},
};
use kvfleet_client::admin;

use crate::{
    error::Error,
    tenant::observe::{
        input::Confirmation,
        members::{ShardMembers, is_overloaded},
    },
};

/// Replaces the tenant's configuration, all its grants, its weight and its options.
pub async fn put(members: &ShardMembers, name: &str, request: &TenantRequest, _: Confirmation) -> Result<TenantReport, Error> {
    let put = |address| members.client().put_tenant(address, name, request);
    change(members, "put the tenant", name, put).await
}

/// Revokes access to a tenant and keeps its data.
pub async fn release(members: &ShardMembers, TenantReport { name, config, .. }: &TenantReport, _: Confirmation) -> Result<(), Error> {
    let release = |address| members.client().delete_tenant(address, name, &config.uid, DeleteMode::Release);
    change(members, "release the tenant", name, release).await?;
    tracing::info!(
        tenant = config.owner,
        name,
        shard = members.shard(),
        "released the tenant; its data is retained"
    );
    Ok(())
}

/// Deletes a tenant and its data.
pub async fn destroy(members: &ShardMembers, TenantReport { name, config, .. }: &TenantReport, _: Confirmation) -> Result<(), Error> {
    let delete = |address| members.client().delete_tenant(address, name, &config.uid, DeleteMode::Delete);
    match change(members, "delete the tenant", name, delete).await {
        Ok(()) => tracing::info!(tenant = config.owner, name, "deleted the tenant's data"),
        // Another Tenant owns the name by now, so this one's data is already deleted.
        Err(Error::Member { source, .. }) if source.code() == Some(Code::Conflict) => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Changes a tenant. Fails with [`Error::Moving`] if a move prevents that, which says nothing about the health of the shard.
async fn change<T, F, A>(members: &ShardMembers, action: &str, name: &str, request: F) -> Result<T, Error>
where
    F: Fn(SocketAddr) -> A,
    A: Future<Output = Result<T, admin::Error>>,
{
    let result = members.try_each(action, request).await;
    if result.as_ref().is_err_and(is_overloaded)
        && Box::pin(members.tenant(name))
            .await?
            .is_some_and(|stored| stored.departure.is_some())
    {
        return Err(Error::Moving);
    }
    result
}
