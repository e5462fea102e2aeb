//! Which shard holds a tenant, and which one takes a new one.
//!
//! In: the status of the KvCluster, and what its shards hold. Out: the members of one shard. The shards' logs are the truth: a tenant is placed
//! only after every shard has said that it does not hold the name. Absent: routes of requests, which are in the tokens; moves.

use std::time::Instant;

use futures::future::{join_all, try_join_all};
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_api::tenant::TenantStatus;
use kvfleet_crds::{
    KvCluster, Tenant,
    cluster::Formation,
    conditions::{ConditionStatus, ConditionType, find},
    names::{ANNOTATION_FORMED, LABEL_CLUSTER_ID, LABEL_SHARD},
};
use serde_json::json;

use super::balancer::ShardLoad;
use crate::{
    error::Error,
    runtime::{context::Context, key::key, call_limiter::CallTarget},
    tenant::observe::{input::ReconcileInput, members::ShardMembers},
};

/// A slow start is Degraded for a while too, and a placement is final. The survey finds the Tenants whose wait is over.
const STUCK_SECONDS: i64 = 120;

/// Where a name is.
pub enum NameLocation {
    /// The shard that holds it, and what; or any shard, when every one has said that it does not.
    Shard(ShardMembers, Option<Box<TenantStatus>>),
    /// A shard that may hold it was not asked, and why.
    Unknown(String),
}

/// The shard that a Tenant's status names: where it was placed, or was about to be.
pub fn recorded_shard(tenant: &Tenant) -> Option<u32> {
    tenant.status.as_ref()?.shard
}

/// Every shard that the cluster has or is about to have.
pub fn shards(cluster: &KvCluster) -> std::ops::Range<u32> {
    let listed = cluster.status.as_ref().map_or(0, |status| status.shards.len());
    0..u32::try_from(cluster.spec.shards)
        .unwrap_or(1)
        .max(u32::try_from(listed).unwrap_or(1))
}

/// The condition Available of one shard. The only shard of a cluster has none of its own.
pub fn available_condition(cluster: &KvCluster, index: u32) -> Option<&Condition> {
    let status = cluster.status.as_ref()?;
    let conditions = match (index, status.shards.as_slice()) {
        (0, []) => &status.conditions,
        (0, [first, ..]) if first.conditions.is_empty() => &status.conditions,
        (_, shards) => &shards.iter().find(|shard| shard.index == index)?.conditions,
    };
    find(conditions, ConditionType::AVAILABLE)
}

/// Whether the members of a shard can be expected to answer: the KvCluster's own reconciliation asks them anyway, so no Tenant has to find it
/// out.
///
/// # Errors
/// Why they cannot.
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

/// The shards that can be asked.
pub fn available_shards(cluster: &KvCluster) -> Vec<u32> {
    shards(cluster).filter(|shard| availability(cluster, *shard).is_ok()).collect()
}

/// Whether a shard that was added is not formed, in a cluster that needs a person: `shards` cannot be set back, so it may stay so for long.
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

/// Why the silence of the serving shards does not show that a name is free. A shard on its way is waited for, because it is the least loaded;
/// one that is stuck and has no data is not.
fn unqueried_reason(cluster: &KvCluster, has_data: impl Fn(u32) -> bool) -> Option<String> {
    let mut relevant = shards(cluster).filter(|shard| !is_stuck(cluster, *shard) || has_data(*shard));
    relevant.find_map(|shard| availability(cluster, shard).err())
}

/// By its volume claims: a KvCluster that is made again has shards that are not formed by its status, and hold tenants.
fn has_data(context: &Context, cluster: &KvCluster, shard: u32) -> bool {
    let id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
    context.caches.claims(&key(cluster)).iter().any(|claim| {
        let is_own = claim.labels().get(LABEL_SHARD) == Some(&shard.to_string()) && claim.labels().get(LABEL_CLUSTER_ID) == id;
        is_own && claim.annotations().contains_key(ANNOTATION_FORMED)
    })
}

/// Why no member need be asked for this Tenant now.
pub fn unavailable_reason(cluster: &KvCluster, tenant: &Tenant) -> Option<String> {
    let own = recorded_shard(tenant).filter(|shard| shards(cluster).contains(shard) && !is_stuck(cluster, *shard));
    let needed = own.or_else(|| available_shards(cluster).first().copied());
    availability(cluster, needed.unwrap_or(0)).err()
}

/// Where to look for the name: on the Tenant's own shard, so that no other is needed for a tenant that is placed; then on all.
pub fn search_targets(cluster: &KvCluster, tenant: &Tenant) -> (Option<CallTarget>, CallTarget) {
    if shards(cluster).len() == 1 {
        return (None, CallTarget::Shard(0));
    }
    let own = recorded_shard(tenant).filter(|shard| availability(cluster, *shard).is_ok());
    (own.map(CallTarget::Shard), CallTarget::All)
}

/// # Errors
/// [`Error::Member`]; [`Error::Waits`]
pub async fn find_name(context: &Context, cluster: &KvCluster, target: CallTarget, name: &str) -> Result<NameLocation, Error> {
    let (read_from, others): (Vec<u32>, Vec<u32>) = available_shards(cluster)
        .into_iter()
        .partition(|shard| target == CallTarget::All || target == CallTarget::Shard(*shard));
    let (mut holders, mut any) = (Vec::new(), None);
    for (members, stored) in try_join_all(read_from.into_iter().map(|shard| read(context, cluster, shard, name))).await? {
        match stored {
            Some(stored) => holders.push((members, stored)),
            None => any = Some(members),
        }
    }
    // A write that an earlier operator left under way may have put the name on a second shard. No token was made for that one, so it is empty.
    if let Some((members, stored)) = holders.into_iter().max_by_key(|(_, stored)| stored.usage.keys) {
        return Ok(NameLocation::Shard(members, Some(Box::new(stored))));
    }
    if !others.is_empty() {
        return Ok(NameLocation::Unknown("another shard may hold the tenant".to_owned()));
    }
    Ok(match (unqueried_reason(cluster, |shard| has_data(context, cluster, shard)), any) {
        (None, Some(members)) => NameLocation::Shard(members, None),
        (cause, _) => NameLocation::Unknown(format!(
            "every shard must say whether it holds the tenant, and {}",
            cause.unwrap_or_default()
        )),
    })
}

async fn read(context: &Context, cluster: &KvCluster, shard: u32, name: &str) -> Result<(ShardMembers, Option<TenantStatus>), Error> {
    let members = ShardMembers::of(context, cluster, shard).await?;
    let stored = members.tenant(name).await?;
    Ok((members, stored))
}

/// The shard for a name that no shard holds. It is written into the Tenant's status first: a write whose outcome is unknown is then repeated on
/// the same shard, also by the next operator, and by another Tenant that claims the name, so that one log decides between them.
///
/// # Errors
/// [`Error::Kubernetes`]; [`Error::Waits`]; [`Error::Stale`]
pub async fn assign(input: &ReconcileInput<'_>, cluster: &KvCluster) -> Result<ShardMembers, Error> {
    let ReconcileInput { shared, tenant, names, .. } = input;
    let (context, serving) = (&*shared.context, available_shards(cluster));
    if shards(cluster).len() == 1 {
        return ShardMembers::of(context, cluster, 0).await;
    }
    input.confirm().await?;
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
    let shard = balancer.choose(&names.tenant, intended, Instant::now());
    drop(balancer);
    if recorded_shard(tenant) != Some(shard) {
        let (name, change) = (
            tenant.name_any(),
            json!({ "metadata": { "resourceVersion": tenant.resource_version() }, "status": { "shard": shard } }),
        );
        Api::<Tenant>::namespaced(context.client.clone(), &names.namespace)
            .patch_status(&name, &PatchParams::default(), &Patch::Merge(change))
            .await
            .map_err(Error::kubernetes(format!("write the shard into the status of Tenant {name}")))?;
    }
    ShardMembers::of(context, cluster, shard).await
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

    /// Two shards, of which the first serves.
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
    fn a_placed_tenant_needs_its_own_shard_only() {
        let (cluster, mut tenant) = (cluster("Formed", "False", "True"), tenant("name: acme", ""));
        for (shard, cause) in [(0, None), (1, Some("shard 1 of the KvCluster prod is not available: m"))] {
            tenant.status.get_or_insert_default().shard = Some(shard);
            assert_eq!(unavailable_reason(&cluster, &tenant).as_deref(), cause);
            let own = cause.is_none().then_some(CallTarget::Shard(shard));
            assert_eq!(search_targets(&cluster, &tenant), (own, CallTarget::All));
        }
    }
}
