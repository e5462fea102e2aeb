//! Writes a KvCluster's status, conditional on its resource version. All status writes go through this module.

use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_crds::{GROUP, KvCluster, KvClusterStatus, VERSION, names::MANAGER};
use serde_json::json;

use crate::{cluster::shard::widen, error::Error, runtime::context::Context};

/// The last status written, with the resource versions before and after the write.
#[derive(Clone)]
pub struct WrittenStatus {
    /// Resource version of the cached object at the time of the write.
    read_version: Option<String>,
    /// Resource version that the write produced.
    version: Option<String>,
    status: KvClusterStatus,
}

/// Returns the latest status, which the cache may not contain yet.
pub fn current(cluster: &KvCluster, written: Option<&WrittenStatus>) -> KvClusterStatus {
    match written {
        Some(written) if written.read_version == cluster.resource_version() => written.status.clone(),
        _ => cluster.status.clone().unwrap_or_default(),
    }
}

/// Returns the resource version that belongs to [`current`]. The cache may be older than the operator's last write.
pub fn version(cluster: &KvCluster, written: Option<&WrittenStatus>) -> Option<String> {
    match written {
        Some(written) if written.read_version == cluster.resource_version() => written.version.clone(),
        _ => cluster.resource_version(),
    }
}

/// Writes the status of one shard, in the form that [`narrow`](crate::cluster::shard::narrow) returns. Other shards are unchanged.
///
/// # Errors
/// See [`write_merged`].
pub async fn write(
    context: &Context,
    cluster: &KvCluster,
    written: &mut Option<WrittenStatus>,
    status: KvClusterStatus,
) -> Result<(), Error> {
    let merged = widen(current(cluster, written.as_ref()), status);
    write_merged(context, cluster, written, merged).await
}

/// Writes the status of the whole cluster.
///
/// # Errors
/// [`Error::Kubernetes`], with a conflict if the object has changed since it was read.
pub async fn write_merged(
    context: &Context,
    cluster: &KvCluster,
    written: &mut Option<WrittenStatus>,
    status: KvClusterStatus,
) -> Result<(), Error> {
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    let read_version = cluster.resource_version();
    let expected_version = version(cluster, written.as_ref());
    let patch = json!({
        "apiVersion": format!("{GROUP}/{VERSION}"),
        "kind": "KvCluster",
        "metadata": { "name": name, "resourceVersion": expected_version },
        "status": status,
    });
    let api: Api<KvCluster> = Api::namespaced(context.client.clone(), &namespace);
    let stored = api
        .patch_status(&name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(patch))
        .await
        .map_err(Error::kubernetes(format!("write the status of KvCluster {namespace}/{name}")))?;
    *written = Some(WrittenStatus {
        read_version,
        version: stored.resource_version(),
        status,
    });
    Ok(())
}
