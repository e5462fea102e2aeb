//! Members whose KvCluster was deleted while their StatefulSet was being made again: they have no owner to go with.
//!
//! In: the pods in the cache. Out: their deletion, once the API server itself says that the KvCluster is gone. Absent: pods that have an
//! owner, as after `kubectl delete kvcluster --cascade=orphan`, and volume claims.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt};
use kvfleet_crds::{
    KvCluster,
    names::{ClusterNames, LABEL_INSTANCE, LABEL_SHARD},
};

use super::{
    execute::pods::delete,
    observe::{pods::see, set::ordinal},
};
use crate::{
    error::{Error, chain},
    runtime::{context::Context, key::Key},
};

const EVERY: Duration = Duration::from_secs(10);

/// Deletes them for as long as it is polled.
pub async fn sweep(context: Arc<Context>) {
    loop {
        tokio::time::sleep(EVERY).await;
        for pod in context.caches.pods_where(|pod| orphan_of(pod).is_some()) {
            if let Err(error) = Box::pin(collect(&context, &pod)).await {
                tracing::warn!(pod = pod.name_any(), error = %chain(&error), "a pod without an owner stays for now");
            }
        }
    }
}

/// The KvCluster of a member that nothing owns. A copy of a pod keeps the labels, and has another name.
fn orphan_of(pod: &Pod) -> Option<Key> {
    if !pod.owner_references().is_empty() || pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let (cluster, shard) = (pod.labels().get(LABEL_INSTANCE)?, pod.labels().get(LABEL_SHARD)?.parse().ok()?);
    ordinal(&ClusterNames::new(cluster).in_shard(shard), &pod.name_any())?;
    Some((pod.namespace()?, cluster.clone()))
}

async fn collect(context: &Context, pod: &Pod) -> Result<(), Error> {
    let Some((namespace, name)) = orphan_of(pod).filter(|key| context.caches.cluster(key).is_none()) else {
        return Ok(());
    };
    let api: Api<KvCluster> = Api::namespaced(context.client.clone(), &namespace);
    let stored = api.get_metadata_opt(&name).await;
    match stored.map_err(Error::kubernetes(format!("read KvCluster {namespace}/{name}")))? {
        Some(_) => Ok(()),
        None => delete(context, &namespace, &pod.name_any(), &see(pod, None), "its KvCluster is gone").await,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_member_without_an_owner_is_an_orphan() {
        let of = |name: &str, owners| {
            let labels = ClusterNames::new("prod").shard_labels(1);
            let pod = json!({ "metadata": { "name": name, "namespace": "team", "labels": labels, "ownerReferences": owners } });
            orphan_of(&serde_json::from_value(pod).unwrap())
        };
        assert_eq!(of("prod-s1-2", json!([])), Some(("team".to_owned(), "prod".to_owned())));
        assert_eq!(of("debug-2", json!([])), None);
        let set = json!([{ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "prod-s1", "uid": "u" }]);
        assert_eq!(of("prod-s1-2", set), None);
    }
}
