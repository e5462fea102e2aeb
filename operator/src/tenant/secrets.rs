//! Watches the credentials Secrets, so that one which is deleted or edited is put back at once.
//!
//! In: namespaces as they come to hold a Tenant, because the operator may see Secrets nowhere else. Out: the Tenants to be looked at.
//! Metadata only: no credential is kept in memory. Absent: other Secrets: the watch asks for our labels.

use futures::{StreamExt, channel::mpsc::UnboundedReceiver};
use k8s_openapi::{api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{
    Api, Resource, ResourceExt,
    core::PartialObjectMeta,
    runtime::{
        WatchStreamExt,
        watcher::{self, Event, watcher},
    },
};
use kvfleet_crds::{
    Tenant,
    names::{LABEL_CLUSTER, LABEL_MANAGED_BY, MANAGER},
};

use super::shared::Shared;
use crate::{error::chain, runtime::key::key};

/// Watches for as long as it is polled.
pub async fn run(shared: &Shared, namespaces: UnboundedReceiver<String>) {
    namespaces.for_each_concurrent(None, |namespace| watch(shared, namespace)).await;
}

async fn watch(shared: &Shared, namespace: String) {
    let api: Api<PartialObjectMeta<Secret>> = Api::namespaced(shared.context.client.clone(), &namespace);
    let ours = watcher::Config::default().labels(&format!("{LABEL_MANAGED_BY}={MANAGER},{LABEL_CLUSTER}"));
    let mut events = std::pin::pin!(watcher(api, ours).default_backoff());
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init | Event::InitApply(_)) => {}
            // Any may have changed or gone while it was not watched.
            Ok(Event::InitDone) => {
                for tenant in shared.context.caches.tenants_in(&namespace) {
                    shared.doubt_secret(&key(&*tenant));
                }
            }
            Ok(Event::Apply(secret) | Event::Delete(secret)) => changed(shared, &namespace, &secret),
            // The right was given back with the last Tenant.
            Err(_) if !shared.bindings.is_bound(&namespace) && !shared.context.caches.has_tenants_in(&namespace) => {
                shared.bindings.forget_watch(&namespace);
                return;
            }
            // Among others while a new RoleBinding has not reached the authorizer.
            Err(error) => {
                tracing::debug!(namespace, error = %chain(&error), "the watch of Secrets is begun again");
                if is_forbidden(&error) {
                    shared.bindings.restore(&namespace).await;
                }
            }
        }
    }
}

fn is_forbidden(error: &watcher::Error) -> bool {
    use watcher::Error::{InitialListFailed, WatchError, WatchFailed, WatchStartFailed};
    match error {
        InitialListFailed(kube::Error::Api(status))
        | WatchStartFailed(kube::Error::Api(status))
        | WatchFailed(kube::Error::Api(status)) => status.code == 403,
        WatchError(status) => status.code == 403,
        _ => false,
    }
}

fn changed(shared: &Shared, namespace: &str, secret: &PartialObjectMeta<Secret>) {
    let is_owner = |owner: &&OwnerReference| owner.controller == Some(true) && owner.kind == Tenant::kind(&());
    if let Some(owner) = secret.owner_references().iter().find(is_owner) {
        return shared.doubt_secret(&(namespace.to_owned(), owner.name.clone()));
    }
    // The edit took its owner away.
    for tenant in shared.context.caches.tenants_in(namespace) {
        if tenant
            .status
            .as_ref()
            .is_some_and(|status| status.credentials_secret == secret.metadata.name)
        {
            shared.doubt_secret(&key(&*tenant));
        }
    }
}
