//! Watches the Secrets that the operator created, and triggers their owners when one is edited or deleted.
//!
//! Only namespaces with a KvCluster or a Tenant are watched, because the operator may not read Secrets in any other. One watch serves both
//! kinds, since each watch costs a connection. Only metadata is received, and none of it is cached.
//!
//! Once a Tenant takes a password from a Secret, a second watch covers the other Secrets of its namespace.

mod stagger;

use futures::{StreamExt, stream::FuturesUnordered};
use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, Client, ResourceExt,
    core::PartialObjectMeta,
    runtime::watcher::{self, Event},
};
use kvfleet_crds::names::{LABEL_CLUSTER, LABEL_INSTANCE, LABEL_MANAGED_BY, MANAGER};

use super::{
    caches::watch,
    context::Context,
    key::{Key, key, reference},
};

/// Receives the watch events for Tenants' credentials Secrets.
pub trait CredentialsHandler: Sync {
    /// Called after each list. Any Secret may have been changed or deleted while it was not watched.
    fn listed(&self, namespace: &str);
    fn changed(&self, namespace: &str, secret: &PartialObjectMeta<Secret>);
    /// Called for a Secret that the operator did not create. Without a name, any of them may have changed.
    fn foreign_changed(&self, namespace: &str, secret: Option<&str>);
    /// Called when the operator lacks permission to watch the namespace.
    fn forbidden(&self, namespace: &str) -> impl Future<Output = ()> + Send;
}

/// Runs the watches until the future is dropped.
pub async fn run(context: &Context, handler: &impl CredentialsHandler) {
    let client = stagger::wrap(context.client.clone(), context.secrets.clone());
    let mut watches = FuturesUnordered::new();
    loop {
        tokio::select! {
            namespace = context.secrets.next_pending() => watches.push(watch_namespace(context, client.clone(), handler, namespace)),
            Some(()) = watches.next() => {}
        }
    }
}

async fn watch_namespace(context: &Context, client: Client, handler: &impl CredentialsHandler, namespace: String) {
    let api: Api<PartialObjectMeta<Secret>> = Api::namespaced(client, &namespace);
    tokio::select! {
        () = watch_own(context, api.clone(), handler, &namespace) => {}
        () = watch_foreign(context, api, handler, &namespace) => {}
    }
    context.secrets.remove(&namespace);
}

/// Never returns. A missing permission is left to [`watch_own`].
async fn watch_foreign(context: &Context, api: Api<PartialObjectMeta<Secret>>, handler: &impl CredentialsHandler, namespace: &str) {
    context.secrets.foreign_request(namespace).notified().await;
    let others = watch::config().labels(&format!("{LABEL_MANAGED_BY}!={MANAGER}"));
    let mut events = watch::events(api, others).boxed();
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init | Event::InitApply(_)) => {}
            Ok(Event::InitDone) => handler.foreign_changed(namespace, None),
            Ok(Event::Apply(secret) | Event::Delete(secret)) => handler.foreign_changed(namespace, secret.metadata.name.as_deref()),
            Err(error) => tracing::debug!(namespace, error = %crate::error::chain(&error), "restarting the watch of password Secrets"),
        }
    }
}

/// Returns once the operator has left the namespace.
async fn watch_own(context: &Context, api: Api<PartialObjectMeta<Secret>>, handler: &impl CredentialsHandler, namespace: &str) {
    let ours = watch::config().labels(&format!("{LABEL_MANAGED_BY}={MANAGER}"));
    let mut events = watch::events(api, ours).boxed();
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init | Event::InitApply(_)) => {}
            Ok(Event::InitDone) => {
                context.secrets.reset(namespace);
                for cluster in context.caches.clusters(namespace) {
                    trigger(context, &key(&*cluster));
                }
                handler.listed(namespace);
            }
            Ok(Event::Apply(secret) | Event::Delete(secret)) => match cluster_of(&secret) {
                Some(cluster) => trigger(context, &cluster),
                None => handler.changed(namespace, &secret),
            },
            // The RoleBinding was removed with the last Tenant or KvCluster of the namespace.
            Err(_) if !context.caches.has_tenants_in(namespace) && context.caches.clusters(namespace).is_empty() => break,
            // For example, a new RoleBinding has not reached the authorizer yet.
            Err(error) => {
                context.secrets.reset(namespace);
                tracing::debug!(namespace, error = %crate::error::chain(&error), "restarting the watch of Secrets");
                if is_forbidden(&error) && context.caches.has_tenants_in(namespace) {
                    Box::pin(handler.forbidden(namespace)).await;
                }
            }
        }
    }
}

/// Returns the KvCluster that owns a Secret: by its controller reference or, if an edit removed that, by its labels.
fn cluster_of(secret: &PartialObjectMeta<Secret>) -> Option<Key> {
    let name = match secret.owner_references().iter().find(|owner| owner.controller == Some(true)) {
        Some(owner) => (owner.kind == "KvCluster").then_some(&owner.name),
        None if secret.labels().contains_key(LABEL_CLUSTER) => None,
        None => secret.labels().get(LABEL_INSTANCE),
    };
    secret.namespace().zip(name.cloned())
}

fn trigger(context: &Context, cluster: &Key) {
    if context.caches.cluster(cluster).is_some() {
        context.secrets.record_change(cluster);
        context.triggers.cluster(reference(cluster));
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
