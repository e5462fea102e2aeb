//! Manages the finalizer `kvfleet.dev/tenant-data` on Tenants whose data is deleted with them.
//!
//! It is added before any data can exist and removed last. Other finalizers are preserved.

use kube::{
    Api, Client, Resource, ResourceExt,
    api::{PartialObjectMeta, Patch, PatchParams},
};
use kvfleet_crds::{Tenant, names::FINALIZER_TENANT_DATA, tenant::DeletionPolicy};
use serde_json::json;

use crate::error::Error;

pub fn is_present(tenant: &impl Resource) -> bool {
    tenant.finalizers().iter().any(|finalizer| finalizer == FINALIZER_TENANT_DATA)
}

/// Adds or removes the finalizer according to the deletion policy.
pub async fn sync(client: &Client, tenant: &Tenant) -> Result<(), Error> {
    match tenant.spec.deletion_policy {
        DeletionPolicy::Delete => add(client, tenant).await?,
        DeletionPolicy::Retain => remove(client, tenant).await?,
    };
    Ok(())
}

/// Adds the finalizer. Returns false if it was already present.
async fn add(client: &Client, tenant: &Tenant) -> Result<bool, Error> {
    if is_present(tenant) {
        return Ok(false);
    }
    let mut finalizers = tenant.finalizers().to_vec();
    finalizers.push(FINALIZER_TENANT_DATA.to_owned());
    write(client, tenant, finalizers).await.map(|()| true)
}

/// Removes the finalizer. Returns false if it was absent. Fails with a conflict if the Tenant has changed since it was read.
pub async fn remove(client: &Client, tenant: &impl Resource) -> Result<bool, Error> {
    if !is_present(tenant) {
        return Ok(false);
    }
    let mut finalizers = tenant.finalizers().to_vec();
    finalizers.retain(|finalizer| finalizer != FINALIZER_TENANT_DATA);
    write(client, tenant, finalizers).await.map(|()| true)
}

/// Reads the Tenant's current metadata. Returns `None` if it was deleted or replaced by another object of the same name.
pub async fn read_metadata(client: &Client, tenant: &PartialObjectMeta<Tenant>) -> Result<Option<PartialObjectMeta<Tenant>>, Error> {
    let live = api(client, tenant)
        .get_metadata_opt(&tenant.name_any())
        .await
        .map_err(Error::kubernetes(format!("read Tenant {}", tenant.name_any())))?;
    Ok(live.filter(|live| live.uid() == tenant.uid()))
}

/// Replaces the whole list, conditional on the resource version, so that concurrent writers cannot undo each other's changes.
async fn write(client: &Client, tenant: &impl Resource, finalizers: Vec<String>) -> Result<(), Error> {
    let name = tenant.name_any();
    let change = json!({ "metadata": {
        "uid": tenant.uid(),
        "resourceVersion": tenant.resource_version(),
        "finalizers": finalizers,
    } });
    api(client, tenant)
        .patch_metadata(&name, &PatchParams::default(), &Patch::Merge(&change))
        .await
        .map_err(Error::kubernetes(format!("change the finalizers of Tenant {name}")))?;
    Ok(())
}

fn api(client: &Client, tenant: &impl Resource) -> Api<Tenant> {
    Api::namespaced(client.clone(), &tenant.namespace().unwrap_or_default())
}
