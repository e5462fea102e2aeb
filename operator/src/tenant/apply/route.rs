//! Finds the shard that holds a tenant, or assigns one to a new tenant.
//!
//! The shards' logs are the source of truth: a tenant is placed only after every shard has confirmed that it does not hold the name.
//! `status.shard` only says where to look first, because the tenant may have moved. Requests are routed by the members, not here.

use std::time::Instant;

use futures::future::{join_all, try_join_all};
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{
    KvCluster, Tenant,
    cluster::{Formation, MovePhase, MoveStatus},
    conditions::{ConditionStatus, ConditionType, find},
    names::{ANNOTATION_FORMED, LABEL_CLUSTER_ID, LABEL_SHARD},
};
use serde_json::json;

use super::balancer::ShardLoad;
use crate::{
    error::Error,
    runtime::{call_limiter::CallTarget, context::Context, key::key},
    tenant::{
        names::{is_own, tenant_name},
        observe::{
            copies::{self, TenantCopy},
            input::ReconcileInput,
            members::ShardMembers,
        },
    },
};

/// Time for which a cluster must be Degraded before an unformed shard counts as stuck. A slow start is Degraded for a while too, and
/// nothing rebalances. The resync requeues the Tenants whose wait has ended.
const STUCK_SECONDS: i64 = 120;

pub enum NameLocation {
    /// The shard that holds the name, with the stored tenant; or any shard, if all have confirmed that the name is free.
    Shard(ShardMembers, Option<Box<TenantReport>>),
    /// The tenant has left a shard, and none of the queried shards has it yet.
    Moving,
    /// A shard that may hold the name was not queried, for this reason.
    Unknown(String),
}

/// Returns the shard in the Tenant's status, on which it was placed or was about to be.
pub fn recorded_shard(tenant: &Tenant) -> Option<u32> {
    tenant.status.as_ref()?.shard
}

/// Returns the moves of a tenant that have begun.
fn moves_of<'a>(cluster: &'a KvCluster, name: &'a str) -> impl Iterator<Item = &'a MoveStatus> {
    let moves = cluster.status.iter().flat_map(|status| &status.moves);
    moves.filter(move |entry| entry.tenant == name && entry.phase != MovePhase::Pending)
}

/// Returns the recorded shard, or the target of a committed move from there, so that a moved tenant does not depend on its source.
fn expected_shard(cluster: &KvCluster, tenant: &Tenant) -> Option<u32> {
    let recorded = recorded_shard(tenant)?;
    let name = tenant_name(tenant, cluster);
    let committed = moves_of(cluster, &name).find(|entry| entry.from == recorded && entry.phase == MovePhase::Finishing);
    Some(committed.map_or(recorded, |entry| entry.to))
}

/// Returns the indexes of all existing and requested shards.
pub fn shards(cluster: &KvCluster) -> std::ops::Range<u32> {
    let listed = cluster.status.as_ref().map_or(0, |status| status.shards.len());
    0..u32::try_from(cluster.spec.shards)
        .unwrap_or(1)
        .max(u32::try_from(listed).unwrap_or(1))
}

/// Returns a shard's `Available` condition. A single-shard cluster has only the cluster-level condition.
pub fn available_condition(cluster: &KvCluster, index: u32) -> Option<&Condition> {
    let status = cluster.status.as_ref()?;
    let conditions = match (index, status.shards.as_slice()) {
        (0, []) => &status.conditions,
        (0, [first, ..]) if first.conditions.is_empty() => &status.conditions,
        (_, shards) => &shards.iter().find(|shard| shard.index == index)?.conditions,
    };
    find(conditions, ConditionType::AVAILABLE)
}

/// Checks whether a shard's members are expected to respond, and returns the reason if not. Uses the KvCluster's status, because its
/// controller probes the members anyway.
pub fn availability(cluster: &KvCluster, index: u32) -> Result<(), String> {
    let subject = || match shards(cluster).len() {
        1 => format!("the KvCluster {}", cluster.name_any()),
        _ => format!("shard {index} of the KvCluster {}", cluster.name_any()),
    };
    match available_condition(cluster, index) {
        Some(available) if available.status == ConditionStatus::True.as_str() => Ok(()),
        Some(available) => Err(format!("{} is not available: {}", subject(), available.message)),
        None => Err(format!("{} is new", subject())),
    }
}

pub fn available_shards(cluster: &KvCluster) -> Vec<u32> {
    shards(cluster).filter(|shard| availability(cluster, *shard).is_ok()).collect()
}

/// Returns whether an added shard is still unformed in a cluster that needs manual intervention.
pub fn is_stuck(cluster: &KvCluster, index: u32) -> bool {
    let Some(status) = &cluster.status else { return false };
    let is_started = status
        .shards
        .iter()
        .any(|shard| shard.index == index && shard.formation != Formation::Pending);
    let degraded = find(&status.conditions, ConditionType::DEGRADED)
        .filter(|degraded| Timestamp::now().as_second() - degraded.last_transition_time.0.as_second() >= STUCK_SECONDS);
    index > 0 && !is_started && degraded.is_some_and(|degraded| degraded.status == ConditionStatus::True.as_str())
}

/// Returns why a name may be taken although no available shard holds it. Placement waits for a starting shard, which is the least loaded,
/// but not for one that is stuck and has no data.
fn unqueried_reason(cluster: &KvCluster, has_data: impl Fn(u32) -> bool) -> Option<String> {
    let mut relevant = shards(cluster).filter(|shard| !is_stuck(cluster, *shard) || has_data(*shard));
    relevant.find_map(|shard| availability(cluster, shard).err())
}

/// Decides by the shard's volume claims, because a recreated KvCluster has shards that hold tenants although status shows them as unformed.
fn has_data(context: &Context, cluster: &KvCluster, shard: u32) -> bool {
    let id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
    context.caches.claims(&key(cluster)).iter().any(|claim| {
        let is_own = claim.labels().get(LABEL_SHARD) == Some(&shard.to_string()) && claim.labels().get(LABEL_CLUSTER_ID) == id;
        is_own && claim.annotations().contains_key(ANNOTATION_FORMED)
    })
}

/// Returns the reason why no member can be queried for this Tenant now, if any.
pub fn unavailable_reason(cluster: &KvCluster, tenant: &Tenant) -> Option<String> {
    let own = expected_shard(cluster, tenant).filter(|shard| shards(cluster).contains(shard) && !is_stuck(cluster, *shard));
    let needed = own.or_else(|| available_shards(cluster).first().copied());
    availability(cluster, needed.unwrap_or(0)).err()
}

/// Returns the targets to search for the name: first the Tenant's own shard, so that a placed tenant depends on no other, then all shards.
pub fn search_targets(cluster: &KvCluster, tenant: &Tenant) -> (Option<CallTarget>, CallTarget) {
    if shards(cluster).len() == 1 {
        return (None, CallTarget::Shard(0));
    }
    let own = expected_shard(cluster, tenant).filter(|shard| availability(cluster, *shard).is_ok());
    (own.map(CallTarget::Shard), CallTarget::All)
}

/// Looks up a Tenant's name on the available shards that `target` selects.
pub async fn find_name(context: &Context, cluster: &KvCluster, target: CallTarget, tenant: &Tenant) -> Result<NameLocation, Error> {
    let name = &tenant_name(tenant, cluster);
    let (read_from, others): (Vec<u32>, Vec<u32>) = available_shards(cluster)
        .into_iter()
        .partition(|shard| target == CallTarget::All || target == CallTarget::Shard(*shard));
    let read_all = || try_join_all(read_from.iter().map(|shard| read(context, cluster, *shard, name)));
    let mut rows = read_all().await?;
    // A whole move fits between the reads of its target and its source if one of them is delayed.
    if rows.len() > 1 && rows.iter().all(|(_, stored)| stored.is_none()) {
        rows = read_all().await?;
    }
    let found = rows.iter().filter_map(|(members, stored)| {
        Some(TenantCopy {
            shard: members.shard(),
            report: stored.as_ref()?,
        })
    });
    let current = copies::current(&found.collect::<Vec<_>>(), |stored| is_own(tenant, stored));
    if let Some(to) = current.and_then(TenantCopy::left_for) {
        return Ok(availability(cluster, to).map_or_else(NameLocation::Unknown, |()| NameLocation::Moving));
    }
    // A released tenant may be an outdated copy, so it needs the same confirmation as a free name. A standby has had no moves.
    if !current.is_some_and(|copy| copy.is_served() || context.caches.standby_of(cluster).is_some()) {
        if !others.is_empty() {
            return Ok(NameLocation::Unknown("another shard may hold the tenant".to_owned()));
        }
        if let Some(cause) = unqueried_reason(cluster, |shard| has_data(context, cluster, shard)) {
            return Ok(NameLocation::Unknown(format!(
                "every shard must confirm whether it holds the tenant, but {cause}"
            )));
        }
    }
    // The only copy may be a stage, which is not listed as a tenant.
    if current.is_none() && moves_of(cluster, name).any(|entry| entry.phase != MovePhase::Finishing) {
        return Ok(NameLocation::Moving);
    }
    let shard = current.map(|copy| copy.shard);
    Ok(
        match rows
            .into_iter()
            .find(|(members, _)| shard.is_none_or(|shard| shard == members.shard()))
        {
            Some((members, stored)) => NameLocation::Shard(members, stored.map(Box::new)),
            None => NameLocation::Unknown("no shard is available".to_owned()),
        },
    )
}

async fn read(context: &Context, cluster: &KvCluster, shard: u32, name: &str) -> Result<(ShardMembers, Option<TenantReport>), Error> {
    let members = ShardMembers::of(context, cluster, shard).await?;
    let stored = members.tenant(name).await?;
    Ok((members, stored))
}

/// Assigns a shard to a name that no shard holds. The shard is written to the Tenant's status first. A write with an unknown outcome is
/// then retried on the same shard, also by the next operator or by another Tenant that claims the name, so that one log decides between
/// them. That also overrides a pin, to which the tenant then moves. A surplus shard is never assigned, because it may be removed.
pub async fn assign(input: &ReconcileInput<'_>, cluster: &KvCluster) -> Result<ShardMembers, Error> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let context = &*shared.context;
    let mut serving = available_shards(cluster);
    if shards(cluster).len() == 1 {
        return ShardMembers::of(context, cluster, 0).await;
    }
    input.confirm().await?;
    serving.retain(|shard| i64::from(*shard) < i64::from(cluster.spec.shards));
    let pinned = cluster.spec.tenancy.pinned_shard(&names.tenant);
    if let Some(Err(cause)) = pinned.map(|shard| availability(cluster, shard)) {
        return Err(Error::Pending(format!(
            "tenancy.placement of the KvCluster pins the tenant, but {cause}"
        )));
    }
    let candidates = context.caches.tenants_named(&names.cluster, Some(&names.tenant));
    let intended = candidates
        .iter()
        .filter_map(|candidate| recorded_shard(candidate))
        .chain(recorded_shard(tenant))
        .filter(|shard| serving.contains(shard))
        .min();
    let balancer = shared.balancers.get(&names.cluster);
    let mut balancer = balancer.lock().await;
    if !balancer.is_fresh(&serving, Instant::now()) {
        let loads = join_all(serving.iter().map(|shard| load(context, cluster, *shard))).await;
        balancer.update(loads, Instant::now());
    }
    let shard = balancer.choose(&names.tenant, intended.or(pinned), Instant::now());
    drop(balancer);
    if recorded_shard(tenant) != Some(shard) {
        record_shard(input, shard).await?;
    }
    ShardMembers::of(context, cluster, shard).await
}

/// Writes the shard into the Tenant's status.
pub async fn record_shard(ReconcileInput { shared, tenant, names, .. }: &ReconcileInput<'_>, shard: u32) -> Result<(), Error> {
    let name = tenant.name_any();
    let change = json!({ "metadata": { "resourceVersion": tenant.resource_version() }, "status": { "shard": shard } });
    Api::<Tenant>::namespaced(shared.context.client.clone(), &names.namespace)
        .patch_status(&name, &PatchParams::default(), &Patch::Merge(change))
        .await
        .map_err(Error::kubernetes(format!("write the shard into the status of Tenant {name}")))?;
    Ok(())
}

async fn load(context: &Context, cluster: &KvCluster, shard: u32) -> ShardLoad {
    match ShardMembers::of(context, cluster, shard).await {
        Ok(members) => ShardLoad::of(shard, &members.reports().await),
        Err(_) => ShardLoad::of(shard, &[]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures::tenant;

    /// Returns a cluster with two shards, of which the first is available.
    fn cluster(formation: &str, available: &str, degraded: &str) -> KvCluster {
        let condition = |type_, status| json!([{"type": type_, "status": status, "reason": "R", "message": "m", "lastTransitionTime": "2020-01-01T00:00:00Z"}]);
        let shards = [
            json!({"index": 0, "formation": "Formed", "conditions": condition("Available", "True")}),
            json!({"index": 1, "formation": formation, "conditions": condition("Available", available)}),
        ];
        let status = json!({"conditions": condition("Degraded", degraded), "shards": shards});
        let spec = json!({"shards": 2, "storage": {"size": "1Gi"}});
        serde_json::from_value(json!({"metadata": {"name": "prod"}, "spec": spec, "status": status})).unwrap()
    }

    #[test]
    fn name_is_free_only_after_every_possible_shard_was_queried() {
        for (formation, available, degraded, has_data, waits) in [
            ("Formed", "True", "False", true, false),
            ("Formed", "False", "True", false, true),
            ("Formed", "Unknown", "False", true, true),
            ("Pending", "False", "False", false, true),
            ("Pending", "False", "True", true, true),
            ("Pending", "False", "True", false, false),
        ] {
            let cause = unqueried_reason(&cluster(formation, available, degraded), |_| has_data);
            assert_eq!(cause.is_some(), waits, "{formation} {available} {degraded} {has_data}");
        }
    }

    #[test]
    fn slowly_starting_shard_delays_placement() {
        let mut cluster = cluster("Pending", "False", "True");
        cluster.status.as_mut().unwrap().conditions[0].last_transition_time.0 = Timestamp::now();
        assert!(unqueried_reason(&cluster, |_| false).is_some());
    }

    #[test]
    fn a_tenant_needs_its_source_only_until_the_commit() {
        let mut cluster = cluster("Formed", "False", "True");
        let mut tenant = tenant("name: acme", "");
        tenant.status.get_or_insert_default().shard = Some(1);
        for (name, phase, waits) in [
            ("acme", "Switching", true),
            ("other", "Finishing", true),
            ("acme", "Finishing", false),
        ] {
            let moves = json!([{"id": "move", "tenant": name, "from": 1, "to": 0, "phase": phase}]);
            cluster.status.as_mut().unwrap().moves = serde_json::from_value(moves).unwrap();
            assert_eq!(unavailable_reason(&cluster, &tenant).is_some(), waits, "{name} {phase}");
        }
    }

    #[test]
    fn a_placed_tenant_needs_its_own_shard_only() {
        let cluster = cluster("Formed", "False", "True");
        let mut tenant = tenant("name: acme", "");
        for (shard, cause) in [(0, None), (1, Some("shard 1 of the KvCluster prod is not available: m"))] {
            tenant.status.get_or_insert_default().shard = Some(shard);
            assert_eq!(unavailable_reason(&cluster, &tenant).as_deref(), cause);
            let own = cause.is_none().then_some(CallTarget::Shard(shard));
            assert_eq!(search_targets(&cluster, &tenant), (own, CallTarget::All));
        }
    }
}
