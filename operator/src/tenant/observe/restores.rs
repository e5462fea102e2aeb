//! Finds the KvRestore that the placement of a tenant must wait for. A restore and the operator would otherwise both choose a shard for the
//! same name, or the tenant would serve before it has its records.

use std::sync::Arc;

use kube::{Api, ResourceExt, api::ListParams};
use kvfleet_crds::{KvCluster, KvRestore};

use crate::{
    error::Error,
    runtime::{context::Context, key::key},
};

/// Returns the name of the KvRestore that must end before the tenant `name` is created or adopted.
pub async fn awaited(context: &Context, cluster: &KvCluster, name: &str) -> Result<Option<String>, Error> {
    if let Some(initial) = cluster.awaited_restore() {
        return Ok(Some(initial.to_owned()));
    }
    let restores = match context.caches.restores_of(&key(cluster)) {
        Some(cached) => cached,
        None => list(context, cluster).await?,
    };
    let pending = restores
        .iter()
        .filter(|restore| restore.is_pending() && restore.spec.may_create(name));
    Ok(pending.map(|restore| restore.name_any()).min())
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
