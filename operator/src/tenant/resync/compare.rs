//! Compares the tenants that a cluster's members store with its Tenant objects, using one `GET /admin/tenants` per shard.
//!
//! A stored tenant without a Tenant is released, which covers deletions that no watch reported. Only Tenants whose usage, shard or
//! stored configuration has changed are requeued. Data is deleted only for `maintenance.purge`.

use std::{
    collections::{HashMap, HashSet},
    time::Instant,
};

use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::tenant::{Access, TenantReport, TenantState};
use kvfleet_crds::{
    KvCluster, Tenant,
    conditions::{ConditionStatus, ConditionType, Reason, find},
};

use crate::{
    error::{Error, chain},
    floor,
    runtime::{
        call_limiter::CallTarget,
        context::Context,
        key::{Key, reference},
    },
    tenant::{
        apply::route::{self, availability},
        cleanup::{duplicate, finalizer, orphan},
        names::{is_own, owner, tenant_name},
        observe::{
            applied::ShardKey,
            copies::{self, TenantCopy},
            members::ShardMembers,
        },
        retained::{self, purge},
        shared::SharedState,
        status::{has_usage_changed, stats::TenantStats},
        validate::{grants, resolve::exceeds_policy},
    },
};

/// The time after which a deletion counts as stuck.
const DELETION_SECONDS: i64 = 5;

pub struct ResyncResult {
    /// Whether any Tenant was requeued.
    pub has_changes: bool,
    /// The fingerprint of the key that signs the cluster's tokens.
    pub signer: Option<String>,
}

/// Polls a shard's applied revisions, and requeues the Tenants whose revision every member has applied.
pub async fn poll_applied(shared: &SharedState, key: &ShardKey) {
    let cluster = shared.context.caches.cluster(&key.0);
    let Some(cluster) = cluster.filter(|cluster| availability(cluster, key.1).is_ok()) else {
        return;
    };
    let Some(revision) = shared.waiters.min_revision(key) else {
        return;
    };
    let Ok(members) = ShardMembers::of(&shared.context, &cluster, key.1).await else {
        return;
    };
    let revisions = shared.applied.get(key, revision, Instant::now(), || members.reports()).await;
    if let Some(min_applied) = revisions.min_applied() {
        shared.waiters.wake(key, min_applied);
    }
}

/// Resyncs one cluster. Returns `None` if it is missing, is being deleted or has no available shard.
pub async fn resync_cluster(shared: &SharedState, cluster_key: &Key) -> Result<Option<ResyncResult>, Error> {
    let context = &shared.context;
    let Some(cluster) = context.caches.cluster(cluster_key) else {
        return Ok(None);
    };
    if !context.caches.tenants_synced(&cluster_key.0) {
        return Err(Error::Pending("the Tenant cache has not synced yet".to_owned()));
    }
    // Drop the waiters of deleted Tenants.
    shared.waiters.retain(cluster_key, |waiting, _| {
        let waiting = (waiting.namespace.clone().unwrap_or_default(), waiting.name.clone());
        context.caches.has_tenant(&waiting)
    });
    let serving = route::available_shards(&cluster);
    if cluster.metadata.deletion_timestamp.is_some() || serving.is_empty() {
        return Ok(None);
    }
    // An unresponsive shard must not block the resync of the others.
    let mut lists = join_all(serving.into_iter().map(|shard| list(context, &cluster, shard))).await;
    if lists.iter().all(Result::is_ok) {
        shared.limiter.record_success(cluster_key, CallTarget::All);
    }
    if lists.iter().any(Result::is_ok) {
        lists.retain(Result::is_ok);
    }
    let lists = lists.into_iter().collect::<Result<Vec<_>, _>>()?;
    let mut listing = Listing::default();
    for (members, tenants) in &lists {
        let shard = members.shard();
        listing.shards.push(shard);
        for report in tenants {
            listing.by_name.entry(&report.name).or_default().push(TenantCopy { shard, report });
        }
        shared.limiter.record_success(cluster_key, CallTarget::Shard(shard));
        retained::record(context, &cluster, shard, tenants);
    }
    let mut has_changes = requeue_outdated(shared, cluster_key, &cluster, &mut listing);
    // A purge that fails must not delay the release of other tenants.
    if let Err(error) = Box::pin(purge::run(context, &cluster, &lists)).await {
        tracing::warn!(namespace = cluster_key.0, name = cluster_key.1, error = %chain(&error), "cannot purge yet");
        has_changes = true;
    }
    for (members, tenants) in &lists {
        for report in tenants {
            let copy = TenantCopy {
                shard: members.shard(),
                report,
            };
            let name = report.name.as_str();
            let current = listing
                .copies(name)
                .iter()
                .find(|other| other.left_for().is_none() && other.supersedes(copy));
            let result = match current {
                _ if !copy.is_served() => continue,
                Some(current) => Box::pin(duplicate::release(context, &cluster, members, *current)).await,
                None if listing.unattended.contains(&(copy.shard, name)) => {
                    Box::pin(orphan::restrict(context, &cluster, members, report)).await
                }
                None if listing.claimed.contains(&(copy.shard, name)) => continue,
                None => Box::pin(orphan::reconcile(shared, &cluster, members, report)).await,
            };
            match result {
                Err(Error::Moving) => has_changes = true,
                result => result?,
            }
        }
    }
    let signer = shared.signers.fingerprint(&cluster).await;
    Ok(Some(ResyncResult { has_changes, signer }))
}

/// The tenants of the shards that have responded.
#[derive(Default)]
struct Listing<'a> {
    shards: Vec<u32>,
    by_name: HashMap<&'a str, Vec<TenantCopy<'a>>>,
    /// The shard and the name of each copy that has a Tenant.
    claimed: HashSet<(u32, &'a str)>,
    /// The claimed copies whose Tenant's reconcile may never store a configuration.
    unattended: HashSet<(u32, &'a str)>,
}

impl<'a> Listing<'a> {
    fn copies(&self, name: &str) -> &[TenantCopy<'a>] {
        self.by_name.get(name).map_or(&[], Vec::as_slice)
    }
}

/// Compares each Tenant with the listing, and marks its copies as claimed. Returns whether any Tenant was requeued.
fn requeue_outdated(shared: &SharedState, cluster_key: &Key, cluster: &KvCluster, listing: &mut Listing<'_>) -> bool {
    let context = &shared.context;
    let is_deferred = cluster.spec.maintenance.paused || floor::is_below(cluster);
    let mut stats = HashMap::new();
    let mut relocated = HashSet::new();
    let mut outdated = Vec::new();
    for key in context.caches.tenant_keys(cluster_key, None) {
        let Some(tenant) = &context.caches.tenant(&key).filter(|tenant| !has_only_foreign_finalizers(tenant)) else {
            continue;
        };
        let name = tenant_name(tenant, cluster);
        let is_allowed = shared.consents.is_allowed(cluster, &key.0);
        let found = listing.copies(&name).to_vec();
        for copy in &found {
            let stored = copy.report;
            if stored.config.owner == owner(tenant) && (is_own(tenant, stored) || may_inherit(tenant) && is_allowed) {
                listing.claimed.insert((copy.shard, &stored.name));
                if !is_own(tenant, stored) || is_stuck_in_deletion(tenant) {
                    listing.unattended.insert((copy.shard, &stored.name));
                }
            }
        }
        let is_unlisted =
            |shard| route::shards(cluster).contains(&shard) && !route::is_stuck(cluster, shard) && !listing.shards.contains(&shard);
        if route::recorded_shard(tenant).is_some_and(is_unlisted) {
            continue;
        }
        let holder = copies::current(&found, |stored| is_own(tenant, stored));
        let copy = holder.filter(|holder| is_own(tenant, holder.report));
        let [own, holder] = [copy, holder].map(|copy| copy.map(|copy| copy.report));
        stats.extend(tenant.metadata.uid.clone().zip(own.map(TenantStats::of)));
        let location = copy.map(|copy| copy.left_for().unwrap_or(copy.shard));
        let has_moved = location
            .zip(route::recorded_shard(tenant))
            .is_some_and(|(location, recorded)| location != recorded);
        let is_outdated = match (is_allowed, is_deferred) {
            (true, _) if has_moved => true,
            // Status has no revision while the Tenant is rejected, so this is the only sign of limits that a restore has brought.
            (_, false) if own.is_some_and(|own| exceeds_policy(own, cluster)) => true,
            (true, false) => needs_reconcile(tenant, own, holder) || copy.is_some_and(|own| have_grants_drifted(tenant, own.report)),
            // During a pause and below the floor, only the usage in status can be updated.
            (true, true) => own.is_some_and(|own| has_usage_changed(tenant, own)),
            (false, _) => !is_deferred && own.is_some_and(|own| own.config.limits.access != Access::Suspended),
        };
        relocated.extend(has_moved.then_some(name));
        outdated.extend(is_outdated.then_some(key));
    }
    shared.stats.replace(cluster_key, stats);
    shared.relocated.lock().insert(cluster_key.clone(), relocated);
    for tenant in &outdated {
        context.triggers.tenant(reference(tenant));
    }
    !outdated.is_empty()
}

async fn list(context: &Context, cluster: &KvCluster, shard: u32) -> Result<(ShardMembers, Vec<TenantReport>), Error> {
    let members = ShardMembers::of(context, cluster, shard).await?;
    let stored = members.tenants().await?;
    if stored.iter().any(|stored| stored.departure.is_some()) {
        context.note_departure(cluster);
    }
    Ok((members, stored))
}

/// `holder` is the tenant stored under the name, and `own` is the same tenant if it belongs to this Tenant.
fn needs_reconcile(tenant: &Tenant, own: Option<&TenantReport>, holder: Option<&TenantReport>) -> bool {
    let Some(status) = &tenant.status else { return true };
    let accepted = find(&status.conditions, ConditionType::ACCEPTED);
    let rejected = accepted.filter(|accepted| accepted.status == ConditionStatus::False.as_str());
    match (own, rejected) {
        // This wait can last for months, and a watch reports its end.
        (None, None) if accepted.is_some_and(|accepted| accepted.reason == Reason::STANDBY.as_str()) => holder.is_some(),
        (None, None) => true,
        // Watches report the end of every other rejection.
        (None, Some(rejected)) => rejected.reason == Reason::TENANT_NAME_TAKEN.as_str() && holder.is_none(),
        (Some(own), None) => {
            own.state != TenantState::Active || status.applied_revision != Some(own.revision) || has_usage_changed(tenant, own)
        }
        (Some(own), Some(_)) => has_usage_changed(tenant, own),
    }
}

/// Compares the grants themselves, because status has no revision while the Tenant is rejected.
fn have_grants_drifted(tenant: &Tenant, own: &TenantReport) -> bool {
    grants::resolve(tenant, &own.access).access != own.access
}

/// Whether a successor has yet to take over its predecessor's tokens or revoke them. Releasing the tenant meanwhile would interrupt its
/// clients. A successor that is rejected, fails or is being deleted does not delay the release.
fn may_inherit(successor: &Tenant) -> bool {
    let accepted = successor
        .status
        .as_ref()
        .and_then(|status| find(&status.conditions, ConditionType::ACCEPTED));
    let is_waiting = accepted
        .is_none_or(|accepted| accepted.status == ConditionStatus::Unknown.as_str() && accepted.reason != Reason::APPLY_FAILED.as_str());
    is_waiting && successor.metadata.deletion_timestamp.is_none()
}

/// A normal deletion is left alone, because a write could create the tenant again after its destruction.
fn is_stuck_in_deletion(tenant: &Tenant) -> bool {
    let deleted_at = tenant.metadata.deletion_timestamp.as_ref();
    deleted_at.is_some_and(|at| Timestamp::now().as_second() - at.0.as_second() >= DELETION_SECONDS)
}

/// Returns whether a deleted Tenant is held only by other controllers' finalizers. Consent and revocation no longer reach it, so it counts
/// as deleted.
fn has_only_foreign_finalizers(tenant: &Tenant) -> bool {
    tenant.metadata.deletion_timestamp.is_some() && !finalizer::is_present(tenant)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures::{self, stored_tenant};

    fn tenant(accepted: &str, reason: &str) -> Tenant {
        let mut tenant = fixtures::tenant("name: acme, uid: u1", "");
        let status = format!(
            "{{appliedRevision: 815, usage: {{storage: '0', keys: 0, storagePercent: 0}}, conditions: \
             [{{type: Accepted, status: '{accepted}', reason: {reason}, message: m, lastTransitionTime: '2026-01-01T00:00:00Z'}}]}}"
        );
        tenant.status = serde_yaml::from_str(&status).unwrap();
        tenant
    }

    #[test]
    fn only_changed_tenants_are_reconciled() {
        let same = stored_tenant();
        let other = TenantReport {
            revision: 9,
            ..stored_tenant()
        };
        let ready = tenant("True", "Accepted");
        let waiting = tenant("False", "TenantNameTaken");
        assert!(!needs_reconcile(&ready, Some(&same), Some(&same)));
        assert!(needs_reconcile(&ready, Some(&other), Some(&other)));
        assert!(needs_reconcile(&ready, None, None), "the members have lost the tenant");
        assert!(!needs_reconcile(&waiting, None, Some(&other)));
        assert!(needs_reconcile(&waiting, None, None), "the name is free");
        assert!(!needs_reconcile(&tenant("False", "ExceedsCeiling"), None, None));
        assert!(!needs_reconcile(&tenant("Unknown", "Standby"), None, None));
        assert!(needs_reconcile(&tenant("Unknown", "Standby"), None, Some(&other)), "it is promoted");
    }

    #[test]
    fn drift_of_grants_is_detected() {
        let ops = "{name: ops, secretName: ops, admin: true}";
        let declared = fixtures::tenant("name: acme", &format!("grants: [{ops}]"));
        assert!(!have_grants_drifted(&declared, &fixtures::stored_with_grants(ops)));
        assert!(have_grants_drifted(&declared, &fixtures::stored_with_grants("")));
        assert!(have_grants_drifted(
            &fixtures::tenant("name: acme", ""),
            &fixtures::stored_with_grants(ops)
        ));
    }

    #[test]
    fn foreign_finalizer_does_not_keep_a_deleted_tenant_in_service() {
        let deleted = "deletionTimestamp: '2026-01-01T00:00:00Z'";
        let is_released = |metadata: &str| has_only_foreign_finalizers(&fixtures::tenant(metadata, ""));
        assert!(is_released(&format!("{deleted}, finalizers: [example.org/stay]")));
        assert!(!is_released(&format!("{deleted}, finalizers: [kvfleet.dev/tenant-data]")));
        assert!(!is_released("finalizers: [example.org/stay]"));
    }
}
