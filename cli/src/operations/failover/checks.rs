//! Decides from a KvCluster's status whether a shard's leadership can be handed over.

use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::{MemberStatus, ShardStatus},
};

use super::handover::Handover;
use crate::{
    error::{Error, Result},
    operations::cluster::label,
};

/// Returns the present leadership of the chosen shard, if `target` has it or can take it.
pub(super) fn check(cluster: &KvCluster, status: &KvClusterStatus, index: Option<u32>, target: Option<&str>) -> Result<Handover> {
    let shard = select_shard(cluster, status, index, target)?;
    let index = shard.index;
    let no_primary = || Error::conflict(format!("shard {index} has no primary; see `kubectl kv status`"));
    let primary = shard.primary.as_ref().ok_or_else(no_primary)?;
    let term = shard.term.ok_or_else(no_primary)?;
    let present = Handover {
        shard: index,
        previous_primary: primary.clone(),
        primary: primary.clone(),
        term,
    };
    if target == Some(primary) {
        return Ok(present);
    }
    let is_candidate = |member: &&MemberStatus| member.pod != *primary && target.is_none_or(|target| target == member.pod);
    let candidates = shard.members.iter().filter(is_candidate);
    match candidates.map(|member| obstacle(cluster, member)).collect::<Option<Vec<_>>>() {
        None => Ok(present),
        Some(obstacles) if obstacles.is_empty() => Err(Error::conflict(format!(
            "{primary} is the only member of shard {index}; raise spec.replicas first"
        ))),
        Some(obstacles) => Err(Error::conflict(format!("{primary} cannot hand over: {}", obstacles.join("; ")))),
    }
}

fn obstacle(cluster: &KvCluster, member: &MemberStatus) -> Option<String> {
    let problem = if cluster.spec.maintenance.fenced_members.contains(&member.pod) {
        "is fenced by spec.maintenance.fencedMembers"
    } else if !member.voter {
        "is not a voter"
    } else if !member.ready {
        "is not ready"
    } else {
        return None;
    };
    Some(format!("{} {problem}", member.pod))
}

fn select_shard<'a>(cluster: &KvCluster, status: &'a KvClusterStatus, index: Option<u32>, target: Option<&str>) -> Result<&'a ShardStatus> {
    let label = label(cluster);
    let shards = &status.shards;
    let Some(last) = shards.iter().map(|shard| shard.index).max() else {
        return Err(Error::conflict(format!("{label} has no members yet; see `kubectl kv status`")));
    };
    let unknown = |index| Error::not_found(format!("{label} has no shard {index}; its last shard is {last}"));
    let named = index.map(|index| shards.iter().find(|shard| shard.index == index).ok_or_else(|| unknown(index)));
    let named = named.transpose()?;
    let Some(target) = target else {
        let only = if shards.len() == 1 { shards.first() } else { None };
        let ambiguous = || Error::usage(format!("{label} has the shards 0 to {last}; choose one with --shard or --to"));
        return named.or(only).ok_or_else(ambiguous);
    };
    let owner = shards.iter().find(|shard| shard.members.iter().any(|member| member.pod == target));
    match (owner, index) {
        (Some(owner), Some(index)) if owner.index != index => Err(Error::usage(format!(
            "{target} is a member of shard {}, not of shard {index}; remove --shard",
            owner.index
        ))),
        (Some(owner), _) => Ok(owner),
        (None, _) => {
            let listed = shards.iter().filter(|shard| index.is_none_or(|index| shard.index == index));
            let pods: Vec<_> = listed.flat_map(|shard| &shard.members).map(|member| member.pod.as_str()).collect();
            let pods = pods.join(", ");
            Err(Error::not_found(format!(
                "{label} has no member {target:?}; --to must be one of {pods}"
            )))
        }
    }
}
