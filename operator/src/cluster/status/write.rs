//! The one way in which a KvCluster's status is written.
//!
//! In: a status. Out: the object has it, if it is the one that was read. Absent: what the status says.

use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_crds::{GROUP, KvCluster, KvClusterStatus, VERSION, names::MANAGER};
use serde_json::json;

use crate::{cluster::shard::widen, error::Error, runtime::context::Context};

/// A status, and which versions of the object it came between.
#[derive(Clone)]
pub struct WrittenStatus {
    /// The version on whose sight it was written.
    read_version: Option<String>,
    /// The version that it made.
    version: Option<String>,
    status: KvClusterStatus,
}

/// The status as last written: the cache may not show it yet.
pub fn current(cluster: &KvCluster, written: Option<&WrittenStatus>) -> KvClusterStatus {
    match written {
        Some(written) if written.read_version == cluster.resource_version() => written.status.clone(),
        _ => cluster.status.clone().unwrap_or_default(),
    }
}

/// The version that [`current`] speaks of: the cache may be older than our own last write.
pub fn version(cluster: &KvCluster, written: Option<&WrittenStatus>) -> Option<String> {
    match written {
        Some(written) if written.read_version == cluster.resource_version() => written.version.clone(),
        _ => cluster.resource_version(),
    }
}

/// Writes the status of one shard, as [`narrow`](crate::cluster::shard::narrow) gave it. The other shards stay as they are.
///
/// # Errors
/// As [`write_merged`].
pub async fn write(context: &Context, cluster: &KvCluster, written: &mut Option<WrittenStatus>, status: KvClusterStatus) -> Result<(), Error> {
    let merged = widen(current(cluster, written.as_ref()), status);
    write_merged(context, cluster, written, merged).await
}

/// Writes a status, on the condition that the object is the one that was read.
///
/// # Errors
/// [`Error::Kubernetes`], a conflict when it is not.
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
