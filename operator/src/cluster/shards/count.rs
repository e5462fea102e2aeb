//! Computes the number of shards to run. A shard that may hold tenants always runs: otherwise its tenants would be recreated, empty, on
//! another.

use kube::ResourceExt;
use kvfleet_api::admin::LEVEL_SHARDS;
use kvfleet_crds::{KvCluster, KvClusterStatus, names::ClusterNames};

use crate::{
    cluster::{
        observe::{Claim, Observed, claims, members::primary},
        plan::Step,
        shard::MAX_SHARDS,
    },
    error::Error,
};

/// Shards are added only once the members of shard 0 can forward requests. Older members would reject the tenants of other shards.
pub fn running(cluster: &KvCluster, status: &KvClusterStatus, claims: &[Claim]) -> u32 {
    let forwards = status.shards.first().is_some_and(|first| first.level >= Some(LEVEL_SHARDS));
    let allowed = if forwards { desired(cluster) } else { 1 };
    let recorded = status.shards.iter().map(|shard| shard.index);
    let highest = recorded.chain(last_with_data(cluster, status, claims)).max();
    allowed.max(highest.unwrap_or(0).saturating_add(1)).min(MAX_SHARDS)
}

fn desired(cluster: &KvCluster) -> u32 {
    u32::try_from(cluster.spec.shards).unwrap_or(1)
}

/// A recreated KvCluster has no status, and may request fewer shards than its volumes hold.
fn last_with_data(cluster: &KvCluster, status: &KvClusterStatus, claims: &[Claim]) -> Option<u32> {
    if cluster.spec.storage.is_in_memory() {
        return None;
    }
    let names = ClusterNames::new(cluster.name_any());
    let shard_of = |claim: &Claim| claims::shard_of(&names, &claim.name_any());
    let formed = || claims.iter().filter(|claim| claims::is_formed(claim));
    let first_shard_id = || claims::cluster_of(formed().find(|claim| shard_of(claim) == Some(0))?);
    let id = status.cluster_id.as_deref().or_else(first_shard_id)?;
    formed()
        .filter(|claim| claims::cluster_of(claim) == Some(id))
        .filter_map(shard_of)
        .max()
}

/// Returns an error if the number of running shards differs from the spec. The first surplus shard reports it, or the last running one if
/// there are too few.
pub fn mismatch(observed: &Observed, step: Option<&Step>, running: u32) -> Option<Error> {
    let desired = desired(&observed.cluster);
    let invalid = |problem| Some(Error::InvalidSpec { field: "shards", problem });
    if observed.shard == desired {
        return invalid(format!(
            "the volumes hold {running} shards, not {desired}; all of them run, so that no tenant loses its data: set it to {running}"
        ));
    }
    // A rollout in progress may bring the required feature level.
    let is_idle = step.is_some_and(|step| step.is_done() || *step == Step::MarkFormed);
    if running >= desired || observed.shard + 1 != running || !is_idle {
        return None;
    }
    let needs = format!("{desired} shards need feature level {LEVEL_SHARDS}");
    match primary(observed).and_then(|(leader, _)| leader.report.as_ref()) {
        Some(leader) if leader.supported_levels.highest < LEVEL_SHARDS => invalid(format!(
            "{needs}, which kvnode {} does not support: set spec.image to a newer one",
            leader.version
        )),
        Some(leader) if leader.level < Some(LEVEL_SHARDS) && observed.cluster.spec.maintenance.hold_level => {
            invalid(format!("{needs}: set maintenance.holdLevel to false"))
        }
        _ => Some(Error::Pending(format!("{needs}: the others are added when shard 0 has reached it"))),
    }
}
