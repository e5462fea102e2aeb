//! Removes the finalizer from all Tenants when the operator is uninstalled. Otherwise a Tenant with `deletionPolicy: Delete` could never be
//! deleted.
//!
//! It runs under an account that may otherwise change only its own Job, and leaves the tenants' data in place.

use std::time::{Duration, Instant};

use k8s_openapi::api::batch::v1::Job;
use kube::{
    Api, Client,
    api::{ListParams, PartialObjectMeta, Patch, PatchParams},
};
use kvfleet_crds::Tenant;
use serde_json::json;

use crate::{
    error::{Error, ErrorKind, chain},
    runtime::caches::scope::Scope,
    tenant::cleanup::finalizer,
};

/// Keeps each response small regardless of the number of Tenants.
const PAGE_SIZE: u32 = 500;
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Like [`run`], but waits for the API server, which a pod with an injected proxy reaches only after that has started.
pub async fn run_with_retries(client: &Client, watch_namespaces: &[String]) -> Result<usize, Error> {
    let start = Instant::now();
    loop {
        match run(client, watch_namespaces).await {
            Err(error) if error.kind() == ErrorKind::Transient && start.elapsed() < RETRY_TIMEOUT => {
                tracing::warn!(error = %chain(&error), "retrying");
            }
            result => return result,
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Scales an Indexed Job to zero completions. Kubernetes then deletes its pod with any sidecar, and marks the Job as complete.
pub async fn complete_job(client: &Client, name: &str) {
    let patch = Patch::Merge(json!({ "spec": { "completions": 0, "parallelism": 0 } }));
    // The work is done, and a Job without a sidecar completes by itself.
    if let Err(error) = Api::<Job>::default_namespaced(client.clone())
        .patch(name, &PatchParams::default(), &patch)
        .await
    {
        tracing::warn!(name, error = %chain(&error), "cannot complete the Job: a sidecar would keep it running");
    }
}

/// Removes the finalizer from every Tenant in these namespaces, or in all if the list is empty. Returns the number of Tenants that had it.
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
            // The CRD is not installed, so there are no Tenants.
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

/// Retries on every conflict with another writer.
async fn remove_from_tenant(client: &Client, mut tenant: PartialObjectMeta<Tenant>) -> Result<bool, Error> {
    loop {
        match finalizer::remove(client, &tenant).await {
            Err(error) if error.kind() == ErrorKind::Conflict => match finalizer::read_metadata(client, &tenant).await? {
                Some(newer) => tenant = newer,
                None => return Ok(true),
            },
            // The Tenant is already deleted.
            Err(error) if error.kind() == ErrorKind::Pending => return Ok(true),
            other => return other,
        }
    }
}
