//! Loads a live shard into the simulator, and the tenants of all shards, using only objects that a user can read.

use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod},
    },
    jiff::Timestamp,
};
use kube::{Api, Client, ResourceExt, api::ListParams};
use kvfleet_api::admin::LEVEL_FLOOR;
use kvfleet_crds::{
    KvCluster, Tenant,
    cluster::{Formation, FromNamespaces, MemberRole},
};

use crate::{
    cluster::{
        observe::{claims::is_formed, pods::pod_info},
        placement::{ShardTenants, TenantSize, is_nearly_full},
        shard::{MAX_PODS, shard},
        simulator::{SimMember, SimStatefulSet, Simulator},
    },
    config::Config,
    error::Error,
    runtime::{apply::Object, caches::tenants::cluster_of, key::key},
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
    if shard(&sim.status).is_some_and(|status| status.volume_change.is_some()) {
        let unscheduled = sim.pods.iter().filter(|(_, pod)| pod.node.is_none()).map(|(ordinal, _)| *ordinal);
        let phase = |ordinal: &u32| sim.claims.get(ordinal)?.status.as_ref()?.phase.as_deref();
        sim.unprovisioned = unscheduled.filter(|ordinal| phase(ordinal) == Some("Pending")).collect();
    }
    load_members(&mut sim);
    if !sim.group.is_empty() {
        sim.settings = sim.decide(config).ok().map(|decision| (decision.validated.settings, 1));
    }
    Ok(sim)
}

/// Omits released tenants, which have no object, and other namespaces if the user may not list their Tenants.
pub(super) async fn load_tenants(client: &Client, cluster: &KvCluster) -> Result<Vec<Tenant>, Error> {
    let own = Api::<Tenant>::namespaced(client.clone(), &key(cluster).0);
    let all = ListParams::default();
    let listed = match cluster.spec.tenancy.allowed_namespaces.from {
        FromNamespaces::Same => own.list(&all).await,
        FromNamespaces::All | FromNamespaces::Selector => match Api::all(client.clone()).list(&all).await {
            Err(kube::Error::Api(status)) if status.code == 403 => own.list(&all).await,
            listed => listed,
        },
    };
    let mut tenants = listed.map_err(Error::kubernetes("list the Tenants"))?.items;
    tenants.retain(|tenant| cluster_of(tenant) == key(cluster));
    Ok(tenants)
}

pub(super) fn by_shard(cluster: &KvCluster, tenants: &[Tenant]) -> Vec<ShardTenants> {
    let size = cluster.spec.storage.size.bytes().unwrap_or_default();
    let shards = cluster.status.iter().flat_map(|status| &status.shards).map(|shard| {
        let mut free = shard.members.iter().filter_map(|member| member.storage_room.as_ref()?.bytes().ok());
        ShardTenants {
            shard: shard.index,
            is_nearly_full: free.any(|bytes| is_nearly_full(bytes, size)),
            tenants: tenants
                .iter()
                .filter_map(|tenant| TenantSize::on_shard(tenant, shard.index))
                .collect(),
        }
    });
    shards.collect()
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
    let level = status.level.unwrap_or(LEVEL_FLOOR);
    sim.versions = (level, format.unwrap_or(1));
    let old_image = status.image.clone().filter(|_| level < LEVEL_FLOOR);
    sim.old_images
        .extend(old_image.map(|image| (image, status.supported_level.unwrap_or(level))));

    for ordinal in 0..MAX_PODS {
        let name = sim.pod_name(ordinal);
        let member = status.members.iter().find(|member| member.pod == name);
        let new_id = sim.wipe(ordinal);
        let id = member.and_then(|member| member.id.as_ref()?.parse().ok()).unwrap_or(new_id);
        let fenced = sim.cluster.spec.maintenance.fenced_members.contains(&name);
        sim.disks.entry(ordinal).and_modify(|disk| {
            disk.id = id;
            disk.fenced = fenced;
        });

        let voter = match status.formation {
            Formation::Formed => member.is_some_and(|member| member.voter),
            Formation::Intended => false,
            Formation::Pending => sim.claims.get(&ordinal).is_some_and(|claim| is_formed(&claim.clone().into())),
        };
        let simulated = SimMember { id, ordinal, voter };
        let role = member.and_then(|member| member.role);
        if voter || role == Some(MemberRole::Learner) {
            sim.group.push(simulated);
        }
        if status.primary.as_ref() == Some(&name) {
            sim.leader = Some(simulated);
        }

        // A voter without a role counts as down if its pod has run and is not ready.
        if let Some(pod) = sim
            .pods
            .get(&ordinal)
            .filter(|pod| voter && role.is_none() && !pod.ready && !pod.never_ran)
        {
            sim.down.insert(pod.uid.clone());
        }
    }
}
