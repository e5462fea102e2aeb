//! Watches the Secrets that the operator has made, so that one which is deleted or edited is seen without a read.
//!
//! In: namespaces as they come to hold a KvCluster or a Tenant, because the operator may see Secrets nowhere else. Out: their owners, to be
//! looked at. One watch serves both kinds, since each costs a connection. Absent: data: only metadata is sent, and none of it is kept.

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
    context::Context,
    key::{Key, key, reference},
    watch,
};

/// What is told of the Secrets of Tenants.
pub trait CredentialsHandler: Sync {
    /// Any of them may have changed or gone while it was not watched.
    fn listed(&self, namespace: &str);
    fn changed(&self, namespace: &str, secret: &PartialObjectMeta<Secret>);
    /// The right to watch them is missing.
    fn forbidden(&self, namespace: &str) -> impl Future<Output = ()> + Send;
}

/// Watches for as long as it is polled.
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
    let ours = watch::config().labels(&format!("{LABEL_MANAGED_BY}={MANAGER}"));
    let mut events = watch::events(api, ours).boxed();
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init | Event::InitApply(_)) => {}
            Ok(Event::InitDone) => {
                context.secrets.reset(&namespace);
                for cluster in context.caches.clusters(&namespace) {
                    trigger(context, &key(&*cluster));
                }
                handler.listed(&namespace);
            }
            Ok(Event::Apply(secret) | Event::Delete(secret)) => match cluster_of(&secret) {
                Some(cluster) => trigger(context, &cluster),
                None => handler.changed(&namespace, &secret),
            },
            // The right has gone with the last of them.
            Err(_) if !context.caches.has_tenants_in(&namespace) && context.caches.clusters(&namespace).is_empty() => break,
            // Among others while a new RoleBinding has not reached the authorizer.
            Err(error) => {
                context.secrets.reset(&namespace);
                tracing::debug!(namespace, error = %crate::error::chain(&error), "the watch of Secrets is begun again");
                if is_forbidden(&error) && context.caches.has_tenants_in(&namespace) {
                    Box::pin(handler.forbidden(&namespace)).await;
                }
            }
        }
    }
    context.secrets.remove(&namespace);
}

/// The KvCluster whose Secret this is: by its controller or, where an edit took that away, by its labels.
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
