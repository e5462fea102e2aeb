//! Loads a live shard into the simulator, using only objects that a user can read.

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
        observe::{claims::is_formed, pods::pod_info, release_0_1},
        shard::{MAX_PODS, shard},
        simulator::{SimMember, SimStatefulSet, Simulator},
    },
    config::Config,
    error::Error,
    runtime::apply::Object,
};

pub(super) async fn load_shard(client: &Client, config: &Config, cluster: &KvCluster, index: u32) -> Result<Simulator, Error> {
    let mut sim = Simulator::new(cluster.clone(), index, Timestamp::now());
    sim.set = get::<StatefulSet>(client, cluster, sim.names.stateful_set(index))
        .await?
        .as_ref()
        .map(SimStatefulSet::of);
    for ordinal in 0..MAX_PODS {
        let pod = get::<Pod>(client, cluster, sim.pod_name(ordinal)).await?;
        sim.pods.extend(pod.map(|pod| (ordinal, pod_info(&pod, None))));
        if !cluster.spec.storage.is_in_memory() {
            let claim = get::<PersistentVolumeClaim>(client, cluster, sim.names.claim(index, ordinal)).await?;
            sim.claims.extend(claim.map(|claim| (ordinal, claim)));
        }
    }
    load_members(&mut sim);
    if !sim.group.is_empty() {
        sim.settings = sim.decide(config).ok().map(|decision| (decision.validated.settings, 1));
    }
    Ok(sim)
}

async fn get<K: Object>(client: &Client, cluster: &KvCluster, name: String) -> Result<Option<K>, Error> {
    let api = Api::<K>::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    api.get_opt(&name)
        .await
        .map_err(Error::kubernetes(format!("read {} {name}", K::kind(&()))))
}

/// Reconstructs the group from status or, if the KvCluster adopts existing volumes, from their claims.
fn load_members(sim: &mut Simulator) {
    let status = shard(&sim.status).cloned().unwrap_or_default();
    let format = status
        .rollout
        .as_ref()
        .and_then(|rollout| rollout.images.last())
        .map(|info| info.format);
    sim.term = status.term.unwrap_or(sim.term);
    sim.versions = (status.level.unwrap_or(1), format.unwrap_or(1));
    let info = status.rollout.iter().flat_map(|rollout| &rollout.images);
    let old = info.filter(|info| info.highest_level == release_0_1::LEVEL).map(|info| &info.image);
    let copy = sim.cluster.annotations().get(release_0_1::ANNOTATION_COPY);
    sim.images_of_0_1 = old.chain(copy).cloned().collect();
    for ordinal in 0..MAX_PODS {
        let name = sim.pod_name(ordinal);
        let member = status.members.iter().find(|member| member.pod == name);
        let new_id = sim.wipe(ordinal);
        let id = member.and_then(|member| member.id.as_ref()?.parse().ok()).unwrap_or(new_id);
        let fenced = sim.cluster.spec.maintenance.fenced_members.contains(&name);
        sim.disks.entry(ordinal).and_modify(|disk| (disk.id, disk.fenced) = (id, fenced));
        let voter = match status.formation {
            Formation::Formed => member.is_some_and(|member| member.voter),
            Formation::Intended => false,
            Formation::Pending => sim.claims.get(&ordinal).is_some_and(|claim| is_formed(&claim.clone().into())),
        };
        let (simulated, role) = (SimMember { id, ordinal, voter }, member.and_then(|member| member.role));
        if voter || role == Some(MemberRole::Learner) {
            sim.group.push(simulated);
        }
        if status.primary.as_ref() == Some(&name) {
            sim.leader = Some(simulated);
        }
        if let Some(pod) = sim
            .pods
            .get(&ordinal)
            .filter(|pod| voter && role.is_none() && !pod.ready && !pod.never_ran)
        {
            sim.down.insert(pod.uid.clone());
        }
    }
}
