//! Finds the KvRestore that the placement of a tenant must wait for. A restore and the operator would otherwise both choose a shard for the
//! same name, or the tenant would serve before it has its records.

use std::sync::Arc;

use kube::{Api, ResourceExt, api::ListParams};
use kvfleet_crds::{KvCluster, KvRestore};

use crate::{
    error::Error,
    runtime::{context::Context, key::key},
};

/// The name of a KvRestore that must end before a tenant is created.
pub enum AwaitedRestore {
    /// It also delays the adoption of a released tenant, whose records it may still replace.
    Ordinary(String),
    Standby(String),
}

/// Returns the KvRestore that the tenant `name` waits for.
pub async fn awaited(context: &Context, cluster: &KvCluster, name: &str) -> Result<Option<AwaitedRestore>, Error> {
    let restores = of_cluster(context, cluster).await?;
    if let Some(standby) = restores.iter().find(|restore| restore.is_standby_of(cluster)) {
        return Ok(Some(AwaitedRestore::Standby(standby.name_any())));
    }
    if let Some(initial) = cluster.awaited_restore() {
        return Ok(Some(AwaitedRestore::Ordinary(initial.to_owned())));
    }
    let pending = restores
        .iter()
        .filter(|restore| restore.is_pending() && restore.spec.may_create(name));
    Ok(pending.map(|restore| restore.name_any()).min().map(AwaitedRestore::Ordinary))
}

pub async fn of_cluster(context: &Context, cluster: &KvCluster) -> Result<Vec<Arc<KvRestore>>, Error> {
    match context.caches.restores_of(&key(cluster)) {
        Some(cached) => Ok(cached),
        None => list(context, cluster).await,
    }
}

/// Replaces the cache until it has synced. It never does if the CRD or the permission is missing, and then no restore runs either.
async fn list(context: &Context, cluster: &KvCluster) -> Result<Vec<Arc<KvRestore>>, Error> {
    let (namespace, name) = key(cluster);
    let api: Api<KvRestore> = Api::namespaced(context.client.clone(), &namespace);
    match api.list(&ListParams::default()).await {
        Ok(listed) => Ok(listed
            .into_iter()
            .filter(|restore| restore.spec.cluster_ref.name == name)
            .map(Arc::new)
            .collect()),
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Ok(Vec::new()),
        Err(error) => Err(Error::kubernetes(format!("list the KvRestores of {namespace}"))(error)),
    }
}
