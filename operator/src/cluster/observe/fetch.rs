//! Step 1: everything that the following steps look at, read once.
//!
//! In: a KvCluster. Out: [`Observed`]: its claims, its pods, and what each member says of itself. Absent: any judgement. A member that does
//! not answer is an observation, not an error.

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kvfleet_crds::{KvCluster, cluster::Formation, names::ClusterNames};

use super::{
    Member, Observed, Surroundings, claims, claims_to_come, earlier_id, members::ask, nodes, pods::see, release_0_1, seen_set, set,
};
use crate::{
    cluster::{
        notes::Notes,
        shard::{MOST_PODS, replicas, shard},
    },
    error::chain,
    runtime::{admin_clients::member_port, context::Context, key::key},
};

/// Reads. What cannot be read is a finding too.
pub async fn fetch(context: &Context, cluster: &Arc<KvCluster>, notes: &mut Notes) -> Observed {
    let status = notes.status(cluster);
    let key = key(&**cluster);
    let (namespace, names) = (&key.0, ClusterNames::new(&key.1).in_shard(notes.shard));
    let replicas = replicas(cluster);
    // What lies under the claims' names is another cluster's, and no pod of this one mounts it.
    let in_memory = cluster.spec.storage.is_in_memory();
    let mut claims = match in_memory {
        true => Vec::new(),
        false => claims::named(&names, context.caches.claims(&key)),
    };
    let set_key = (namespace.clone(), names.stateful_set(names.shard()));
    let stateful_set = context.caches.stateful_set(&set_key);
    let mut unread = Box::pin(seen_set::refresh(context, &set_key, &mut notes.set)).await.err();
    let set_size = notes.set.as_ref().map(|set| set.replicas);
    let admin = context.admins.of(cluster).await.map_err(|error| chain(&error));
    let pods = context.caches.pods(&key);
    let shard = shard(&status);
    let formation = shard.map(|shard| shard.formation).unwrap_or_default();
    if formation == Formation::Pending {
        let confirmed = Box::pin(claims_to_come::confirm_surplus(context, namespace, &names, replicas, &mut claims)).await;
        unread = unread.or(confirmed.err());
    }
    // A pod that goes is looked at until it is gone.
    let highest = (0..MOST_PODS).rev().find(|ordinal| {
        let name = names.pod(names.shard(), *ordinal);
        pods.iter().any(|pod| pod.name_any() == name)
    });
    let there = highest.map_or(0, |ordinal| ordinal + 1);
    let (size, places) = set::extent(cluster, &status, &names, &claims, set_size, there);
    let members = join_all((0..places).map(|ordinal| {
        let name = names.pod(names.shard(), ordinal);
        let pod = pods.iter().find(|pod| pod.name_any() == name);
        let address = pod.and_then(|pod| member_port(pod)).map(|(_, address, _)| address);
        let seen = pod.map(|pod| see(pod, address));
        let way = admin.as_ref().map_err(String::as_str);
        async move {
            let (report, unheard) = match ask(way, &name, address).await {
                Ok(report) => (Some(report), None),
                Err(unheard) => (None, Some(unheard)),
            };
            Member {
                seen,
                report,
                unheard,
                ..Member::empty(name)
            }
        }
    }))
    .await;
    let mut observed = Observed {
        cluster: cluster.clone(),
        shard: notes.shard,
        others: Vec::new(),
        status,
        claims,
        surroundings: Surroundings::default(),
        members,
        size,
        has_set: stateful_set.is_some(),
        admin: admin.ok(),
        unread,
        set: notes.set.clone(),
        now: Timestamp::now(),
        restarting: None,
    };
    release_0_1::translate(&mut observed);
    if formation == Formation::Pending {
        set::take_in_those_named(&mut observed, &names);
    }
    if in_memory && notes.shard == 0 && observed.status.cluster_id.is_none() {
        match Box::pin(earlier_id::read(context, namespace, &names)).await {
            Ok(id) => observed.status.cluster_id = id,
            Err(error) => observed.unread = Some(error),
        }
    }
    // Before the set makes a pod, at most seven reads tell what it would mount. Once the pods are there, none.
    let grown = set::size(&observed);
    let made = set_size.unwrap_or(0).min(there);
    let to_come = made..grown.max(replicas);
    let is_told = set_size.is_some_and(|size| size >= to_come.end);
    if !in_memory {
        claims_to_come::complete(context, namespace, &names, to_come, is_told, &mut observed, &mut notes.claims).await;
    }
    observed.surroundings = nodes::look(context, &observed, &mut notes.volumes).await;
    notes.note_heard(&mut observed);
    observed
}
