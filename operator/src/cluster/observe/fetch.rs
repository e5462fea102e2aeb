//! Step 1: reads a shard's PVCs, pods and member reports into [`Observed`]. An unresponsive member is an observation, not an error.

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::{api::core::v1::ConfigMap, jiff::Timestamp};
use kube::{Api, ResourceExt, api::ListParams, core::Selector};
use kvfleet_crds::{
    KvCluster,
    cluster::Formation,
    conditions::{ConditionType, is_true},
    names::ClusterNames,
};
use serde_json::Value;

use super::{
    InfraState, LoadedAccess, Member, Observed, claims,
    classes::VolumeClasses,
    live_claims,
    members::{poll, poll_access},
    nodes,
    pods::pod_info,
    sizing, stateful_set,
};
use crate::{
    cluster::{
        reconcile_state::ReconcileState,
        shard::{MAX_PODS, replicas, shard},
    },
    error::{Error, chain},
    hash,
    runtime::{admin_clients::member_port, apply::adoption::controller, context::Context, key::key, limit_ranges::limit_ranges},
};

/// Observes one shard. A failed read is returned in `Observed::fetch_error`.
pub async fn fetch(context: &Context, cluster: &Arc<KvCluster>, state: &mut ReconcileState) -> Observed {
    let status = state.status(cluster);
    let key = key(&**cluster);
    let namespace = &key.0;
    let names = ClusterNames::new(&key.1).in_shard(state.shard);
    let replicas = replicas(cluster);
    // An in-memory cluster mounts no PVCs, so any with matching names belong to another cluster.
    let in_memory = cluster.spec.storage.is_in_memory();
    let mut claims = if in_memory {
        Vec::new()
    } else {
        claims::filter_by_name(&names, context.caches.claims(&key))
    };
    let set_key = (namespace.clone(), names.stateful_set(names.shard()));
    let stateful_set = context.caches.stateful_set(&set_key);
    let mut fetch_error = Box::pin(stateful_set::refresh(context, &set_key, &mut state.stateful_set))
        .await
        .err();
    // Release 0.4.0 did not record the classes that it wrote, and admission may have changed them. Ready proves that they are the spec's.
    if is_true(&status.conditions, ConditionType::READY, cluster.metadata.generation)
        && let Some(classes) = state.stateful_set.as_mut().and_then(|set| set.claim_classes.as_mut())
    {
        *classes = VolumeClasses::of_spec(&cluster.spec.storage);
    }
    let set_size = state.stateful_set.as_ref().map(|set| set.replicas);
    let admin = context.admins.get(cluster).await.map_err(|error| chain(&error));
    let pods = context.caches.pods(&key);
    let shard = shard(&status);
    let formation = shard.map(|shard| shard.formation).unwrap_or_default();
    if formation == Formation::Pending {
        let confirmed = Box::pin(live_claims::confirm_surplus(context, namespace, &names, replicas, &mut claims)).await;
        fetch_error = fetch_error.or(confirmed.err());
    }
    // A terminating pod is observed until it is deleted.
    let highest = (0..MAX_PODS).rev().find(|ordinal| {
        let name = names.pod(names.shard(), *ordinal);
        pods.iter().any(|pod| pod.name_any() == name)
    });
    let existing = highest.map_or(0, |ordinal| ordinal + 1);
    let (size, slots) = sizing::size_and_slots(cluster, &status, &names, &claims, set_size, existing);
    let members = join_all((0..slots).map(|ordinal| {
        let name = names.pod(names.shard(), ordinal);
        let pod = pods.iter().find(|pod| pod.name_any() == name);
        let address = pod.and_then(|pod| member_port(pod)).map(|(_, address, _)| address);
        let mut info = pod.map(|pod| pod_info(pod, address));
        let client = admin.as_ref().map_err(String::as_str);
        async move {
            let (report, poll_error) = match poll(client, &name, address).await {
                Ok(report) => (Some(report), None),
                Err(poll_error) => (None, Some(poll_error)),
            };
            if let (Some(info), Some(report)) = (&mut info, &report) {
                info.restart_requested |= report.needs_restart();
            }
            let access = match (client, address, &report) {
                (Ok(admin), Some(address), Some(_)) => Box::pin(poll_access(admin, address)).await,
                _ => LoadedAccess::Unknown,
            };
            Member {
                access,
                pod_info: info,
                report,
                poll_error,
                ..Member::empty(name)
            }
        }
    }))
    .await;
    let mut observed = Observed {
        cluster: cluster.clone(),
        shard: state.shard,
        siblings: Vec::new(),
        status,
        claims,
        infra: InfraState::default(),
        members,
        size,
        has_stateful_set: stateful_set.is_some(),
        admin: admin.ok(),
        fetch_error,
        stateful_set: state.stateful_set.clone(),
        now: Timestamp::now(),
        restarting: None,
        stop_required: None,
    };
    if formation == Formation::Pending {
        sizing::fit_to_membership(&mut observed, &names);
    }
    if in_memory && state.shard == 0 && observed.status.cluster_id.is_none() {
        match Box::pin(read_previous_id(context, namespace, &names)).await {
            Ok(id) => observed.status.cluster_id = id,
            Err(error) => observed.fetch_error = Some(error),
        }
    }
    // Before the StatefulSet creates pods, at most seven reads find the PVCs that they would mount. Existing pods need no reads.
    let target = sizing::size(&observed);
    let created = set_size.unwrap_or(0).min(existing);
    let future = created..target.max(replicas);
    let is_scaled = set_size.is_some_and(|size| size >= future.end);
    if !in_memory {
        live_claims::add_future(context, namespace, &names, future, is_scaled, &mut observed, &mut state.claims).await;
    }
    observed.infra = nodes::inspect(context, &observed, &mut state.infra).await;
    match limit_ranges(context, namespace).await {
        Ok(ranges) => observed.infra.limit_ranges = ranges,
        Err(error) => observed.fetch_error = observed.fetch_error.or(Some(error)),
    }
    state.track_responses(&mut observed);
    observed
}

/// Recovers the cluster id of an orphaned or restored cluster with `engine: memory`, which has no PVCs to carry it.
///
/// Reads the id from the newest member ConfigMap that has no controller. Bypasses the cache, because the id is decided only once.
async fn read_previous_id(context: &Context, namespace: &str, names: &ClusterNames) -> Result<Option<String>, Error> {
    let own = ListParams::default().labels_from(&Selector::from_iter(names.labels()));
    let listed = Api::<ConfigMap>::namespaced(context.client.clone(), namespace).list(&own).await;
    let listed = listed.map_err(Error::kubernetes(format!("list the ConfigMaps of {namespace}/{}", names.cluster())))?;
    let orphans = listed.iter().filter(|map| controller(&map.metadata).is_none());
    let ids = orphans.filter_map(|map| Some((map.creation_timestamp(), cluster_id_in(map, names)?)));
    Ok(ids.max().map(|(_, id)| id))
}

/// The name must match the content, so a copy under another name does not count.
fn cluster_id_in(map: &ConfigMap, names: &ClusterNames) -> Option<String> {
    let mut files = map.data.as_ref()?.values();
    let file = files.find(|file| names.config_map(&hash::short(file.as_bytes())) == map.name_any())?;
    Some(serde_json::from_str::<Value>(file).ok()?.get("clusterId")?.as_str()?.to_owned())
}
