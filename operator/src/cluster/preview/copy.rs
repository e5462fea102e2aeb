//! A played copy of a shard, from what a user may read.

use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod},
    },
    jiff::Timestamp,
};
use kube::{Api, Client, ResourceExt};
use kvfleet_crds::{
    KvCluster,
    cluster::{Formation, MemberRole},
};

use crate::{
    cluster::{
        observe::{claims::is_formed, pods::see, release_0_1},
        played::{Seat, Set, World},
        shard::{MOST_PODS, shard},
    },
    config::Config,
    error::Error,
    runtime::apply::Object,
};

pub(super) async fn read(client: &Client, config: &Config, cluster: &KvCluster, index: u32) -> Result<World, Error> {
    let mut world = World::new(cluster.clone(), index, Timestamp::now());
    world.set = get::<StatefulSet>(client, cluster, world.names.stateful_set(index))
        .await?
        .as_ref()
        .map(Set::of);
    for ordinal in 0..MOST_PODS {
        let pod = get::<Pod>(client, cluster, world.pod_name(ordinal)).await?;
        world.pods.extend(pod.map(|pod| (ordinal, see(&pod, None))));
        if !cluster.spec.storage.is_in_memory() {
            let claim = get::<PersistentVolumeClaim>(client, cluster, world.names.claim(index, ordinal)).await?;
            world.claims.extend(claim.map(|claim| (ordinal, claim)));
        }
    }
    seat_members(&mut world);
    if !world.group.is_empty() {
        world.settings = world.decide(config).ok().map(|decision| (decision.validated.settings, 1));
    }
    Ok(world)
}

async fn get<K: Object>(client: &Client, cluster: &KvCluster, name: String) -> Result<Option<K>, Error> {
    let api = Api::<K>::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    api.get_opt(&name)
        .await
        .map_err(Error::kubernetes(format!("read {} {name}", K::kind(&()))))
}

/// The group as status tells it or, for a KvCluster that adopts volumes, as their claims do.
fn seat_members(world: &mut World) {
    let status = shard(&world.status).cloned().unwrap_or_default();
    let format = status
        .rollout
        .as_ref()
        .and_then(|rollout| rollout.images.last())
        .map(|known| known.format);
    world.versions = (status.level.unwrap_or(1), format.unwrap_or(1));
    let known = status.rollout.iter().flat_map(|rollout| &rollout.images);
    let old = known
        .filter(|known| known.highest_level == release_0_1::LEVEL)
        .map(|known| &known.image);
    let copy = world.cluster.annotations().get(release_0_1::ANNOTATION_COPY);
    world.images_of_0_1 = old.chain(copy).cloned().collect();
    for ordinal in 0..MOST_PODS {
        let name = world.pod_name(ordinal);
        let member = status.members.iter().find(|member| member.pod == name);
        let new = world.wipe(ordinal);
        let id = member.and_then(|member| member.id.as_ref()?.parse().ok()).unwrap_or(new);
        let fenced = world.cluster.spec.maintenance.fenced_members.contains(&name);
        world.disks.entry(ordinal).and_modify(|disk| (disk.id, disk.fenced) = (id, fenced));
        let voter = match status.formation {
            Formation::Formed => member.is_some_and(|member| member.voter),
            Formation::Intended => false,
            Formation::Pending => world.claims.get(&ordinal).is_some_and(|claim| is_formed(&claim.clone().into())),
        };
        let (seat, role) = (Seat { id, ordinal, voter }, member.and_then(|member| member.role));
        if voter || role == Some(MemberRole::Learner) {
            world.group.push(seat);
        }
        if status.primary.as_ref() == Some(&name) {
            world.leader = Some(seat);
        }
        if let Some(pod) = world
            .pods
            .get(&ordinal)
            .filter(|pod| voter && role.is_none() && !pod.ready && !pod.never_ran)
        {
            world.down.insert(pod.uid.clone());
        }
    }
}
