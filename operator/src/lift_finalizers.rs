//! The last act of an operator that is being removed: without it, a Tenant that is to be destroyed with its data could never be deleted.
//!
//! In: a client of an account that may do nothing else, and the namespaces. Out: no Tenant carries the finalizer. Absent: any other change:
//! the data stays where it is.

use kube::{
    Api, Client,
    api::{ListParams, PartialObjectMeta},
};
use kvfleet_crds::Tenant;

use crate::{
    error::{Error, ErrorKind},
    runtime::caches::scope::Scope,
    tenant::cleanup::finalizer,
};

/// Enough to keep one answer small whatever the number of Tenants.
const PAGE_SIZE: u32 = 500;

/// Takes the finalizer off every Tenant of these namespaces (none named: of all). Answers how many carried it.
///
/// # Errors
/// [`Error::Kubernetes`]
pub async fn run(client: &Client, watch_namespaces: &[String]) -> Result<usize, Error> {
    let mut removed = 0;
    for scope in Scope::from_namespaces(watch_namespaces) {
        removed += remove_in_scope(client, &scope).await?;
    }
    Ok(removed)
}

async fn remove_in_scope(client: &Client, scope: &Scope) -> Result<usize, Error> {
    let api: Api<Tenant> = scope.api(client);
    let mut page = ListParams::default().limit(PAGE_SIZE);
    let mut removed = 0;
    loop {
        // Metadata only: one unreadable spec must not fail the uninstall.
        let tenants = match api.list_metadata(&page).await {
            Ok(tenants) => tenants,
            // Without the definition there are no Tenants.
            Err(kube::Error::Api(status)) if status.code == 404 => return Ok(removed),
            Err(error) => return Err(Error::kubernetes("list Tenants")(error)),
        };
        for tenant in tenants.items {
            removed += usize::from(remove_from_tenant(client, tenant).await?);
        }
        match tenants.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => page = ListParams::default().limit(PAGE_SIZE).continue_token(&token),
            None => return Ok(removed),
        }
    }
}

/// Again for as long as another writer changes the Tenant in between.
async fn remove_from_tenant(client: &Client, mut tenant: PartialObjectMeta<Tenant>) -> Result<bool, Error> {
    loop {
        match finalizer::remove(client, &tenant).await {
            Err(error) if error.kind() == ErrorKind::Conflict => match finalizer::read_metadata(client, &tenant).await? {
                Some(newer) => tenant = newer,
                None => return Ok(true),
            },
            // It has gone by itself.
            Err(error) if error.kind() == ErrorKind::Pending => return Ok(true),
            other => return other,
        }
    }
}
