//! Recovers the cluster id of an orphaned or restored cluster with `engine: memory`, which has no PVCs to carry it.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, ResourceExt, api::ListParams, core::Selector};
use kvfleet_crds::names::ClusterNames;
use serde_json::Value;

use crate::{
    error::Error,
    hash,
    runtime::{apply::adoption::controller, context::Context},
};

/// Reads the id from the newest member ConfigMap that has no controller. Bypasses the cache, because the id is decided only once.
pub async fn read(context: &Context, namespace: &str, names: &ClusterNames) -> Result<Option<String>, Error> {
    let own = ListParams::default().labels_from(&Selector::from_iter(names.labels()));
    let listed = Api::<ConfigMap>::namespaced(context.client.clone(), namespace).list(&own).await;
    let listed = listed.map_err(Error::kubernetes(format!("list the ConfigMaps of {namespace}/{}", names.cluster())))?;
    let orphans = listed.iter().filter(|map| controller(&map.metadata).is_none());
    let ids = orphans.filter_map(|map| Some((map.creation_timestamp(), cluster_id(map, names)?)));
    Ok(ids.max().map(|(_, id)| id))
}

/// The name must match the content, so a copy under another name does not count.
fn cluster_id(map: &ConfigMap, names: &ClusterNames) -> Option<String> {
    let mut files = map.data.as_ref()?.values();
    let file = files.find(|file| names.config_map(&hash::short(file.as_bytes())) == map.name_any())?;
    Some(serde_json::from_str::<Value>(file).ok()?.get("clusterId")?.as_str()?.to_owned())
}
