//! Executes `maintenance.purge` once. Its result is final, so a refused request cannot take effect later.
//!
//! The members check only the uid of a tenant that is deleted, and a successor that inherits the tokens keeps that uid. So two rules
//! exclude an adoption:
//!
//! 1. The purge reads the owner's Tenant from the API server after it has seen the request, and is refused if that Tenant exists.
//! 2. A Tenant that is created later sees the request when it confirms its input, and [waits](awaits_purge) for the result.

use k8s_openapi::jiff::Timestamp;
use kube::{Api, ResourceExt, runtime::events::EventType};
use kvfleet_api::tenant::{TenantReport, TenantState};
use kvfleet_crds::{
    KvCluster, Tenant,
    cluster::{Purge, PurgeStatus},
    conditions::{ConditionType, Reason, find},
    names::adoption_annotation,
};

use super::{data_id, record};
use crate::{
    error::Error,
    floor,
    runtime::{
        caches::tenants::cluster_of,
        context::Context,
        key::{key, reference},
    },
    tenant::{
        apply::{members::destroy, route},
        names::tenant_name,
        observe::{
            copies::TenantCopy,
            input::confirm_cluster,
            members::ShardMembers,
            restores::{AwaitedRestore, awaited},
            succession::{follows_restore, restored_at},
        },
    },
};

const CHANGED: &str = "its data was adopted, restored or moved after the request: check status.retainedTenants";
const MOVING: &str = "it is being moved to another shard: wait until the move has ended";

/// The members of a shard, and all tenants that they store.
type ShardList = (ShardMembers, Vec<TenantReport>);

/// Whether `stored` must not be adopted until a purge has its result.
pub fn awaits_purge(cluster: &KvCluster, stored: &TenantReport) -> bool {
    stored.state == TenantState::Released && cluster.pending_purge().is_some_and(|request| request.tenant == stored.name)
}

/// Executes a pending request. It stays pending after an error, during a pause, below the floor, and while `lists` lacks a shard.
pub async fn run(context: &Context, cluster: &KvCluster, lists: &[ShardList]) -> Result<(), Error> {
    let Some(request) = cluster.pending_purge() else { return Ok(()) };
    let is_done = context.retained.get(cluster).purge.is_some_and(|result| result.request == *request);
    if is_done || cluster.spec.maintenance.paused || floor::is_below(cluster) {
        return Ok(());
    }
    let is_listed = |shard: u32| lists.iter().any(|(members, _)| members.shard() == shard);
    if let Some(shard) = route::shards(cluster).find(|shard| !is_listed(*shard)) {
        return Err(Error::Pending(format!("shard {shard} is not available")));
    }

    let refusal = match execute(context, cluster, request, lists).await {
        Err(Error::Moving) => Some(MOVING.to_owned()),
        result => result?,
    };

    let name = &request.tenant;
    let (type_, reason, note) = match &refusal {
        None => (
            EventType::Normal,
            "Purged",
            format!("the retained data of the tenant {name} is gone"),
        ),
        Some(cause) => (
            EventType::Warning,
            "PurgeRefused",
            format!("the tenant {name} is not purged: {cause}"),
        ),
    };
    context.event(cluster, type_, reason, "Purge", note).await;
    let request = request.clone();
    context.retained.record_purge(cluster, PurgeStatus { request, refusal });
    context.triggers.cluster(reference(&key(cluster)));
    Ok(())
}

/// Destroys every copy of the tenant. Returns the reason for a refusal, or `None` once no shard stores the name.
async fn execute(context: &Context, cluster: &KvCluster, request: &Purge, lists: &[ShardList]) -> Result<Option<String>, Error> {
    let name = &request.tenant;
    if cluster
        .status
        .iter()
        .flat_map(|status| &status.moves)
        .any(|entry| entry.tenant == *name)
    {
        return Err(Error::Moving);
    }
    if let Some(AwaitedRestore::Ordinary(restore) | AwaitedRestore::Standby(restore)) = awaited(context, cluster, name).await? {
        return Ok(Some(format!(
            "the KvRestore {restore} may still load it: wait until that has ended"
        )));
    }

    let mut copies = Vec::new();
    for (members, tenants) in lists {
        let Some(report) = tenants.iter().find(|report| report.name == *name) else {
            continue;
        };
        let shard = members.shard();
        if let Some(refusal) = check(context, cluster, request, TenantCopy { shard, report }).await? {
            return Ok(Some(refusal));
        }
        copies.push((members, report));
    }

    let confirmation = confirm_cluster(context, cluster).await?.ok_or(Error::Stale)?;
    for (members, report) in copies {
        destroy(members, report, confirmation).await?;
        let remaining = members.tenants().await?;
        record(context, cluster, members.shard(), &remaining);
        if remaining.iter().any(|report| report.name == *name) {
            return Ok(Some(CHANGED.to_owned()));
        }
    }
    Ok(None)
}

/// Returns the reason why a copy must be kept, if any.
async fn check(context: &Context, cluster: &KvCluster, request: &Purge, copy: TenantCopy<'_>) -> Result<Option<String>, Error> {
    let stored = copy.report;
    let owner = &stored.config.owner;
    if stored.departure.is_some() {
        return Err(Error::Moving);
    }
    if stored.state != TenantState::Released {
        return Ok(Some(format!("the Tenant {owner} uses it")));
    }
    if !request.ids.contains(&data_id(cluster, copy)) {
        return Ok(Some(CHANGED.to_owned()));
    }
    if read_owner(context, owner)
        .await?
        .is_some_and(|tenant| may_adopt(&tenant, cluster, &stored.name))
    {
        return Ok(Some(format!("the Tenant {owner} exists, and may adopt it")));
    }

    let is_restored = follows_restore(Timestamp::now().as_second(), restored_at(context, cluster, stored).await?);
    Ok(is_restored.then(|| format!("it was restored less than a day ago, and waits for the Tenant {owner}")))
}

/// Reads the Tenant `<namespace>/<name>` from the API server. One in an unwatched namespace adopts nothing.
async fn read_owner(context: &Context, owner: &str) -> Result<Option<Tenant>, Error> {
    let Some((namespace, name)) = owner.split_once('/').filter(|(namespace, _)| context.caches.is_watched(namespace)) else {
        return Ok(None);
    };
    let tenant = Api::<Tenant>::namespaced(context.client.clone(), namespace).get_opt(name).await;
    tenant.map_err(Error::kubernetes(format!("read Tenant {owner}")))
}

/// Whether a Tenant with the owner's namespace and name may get the data. One in a recreated namespace needs the cluster's consent.
fn may_adopt(tenant: &Tenant, cluster: &KvCluster, name: &str) -> bool {
    if tenant.metadata.deletion_timestamp.is_some() || cluster_of(tenant) != key(cluster) || tenant_name(tenant, cluster) != name {
        return false;
    }

    let status = tenant.status.as_ref();
    let accepted = status.and_then(|status| find(&status.conditions, ConditionType::ACCEPTED));
    let is_refused = accepted.is_some_and(|accepted| accepted.reason == Reason::TENANT_NAME_TAKEN.as_str());
    let has_tokens = status.is_some_and(|status| status.predecessor_uid.is_some());
    let has_consent = cluster.annotations().get(&adoption_annotation(name)) == tenant.metadata.uid.as_ref();
    !is_refused || has_tokens || has_consent
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        runtime::tests::context,
        tenant::fixtures::{cluster, stored_tenant, tenant},
    };

    fn released() -> TenantReport {
        TenantReport {
            state: TenantState::Released,
            ..stored_tenant()
        }
    }

    fn requested() -> KvCluster {
        let mut cluster = cluster("maintenance: {purge: {tenant: acme, ids: [a], requestedAt: '2026-01-01T00:00:00Z'}}");
        cluster.metadata.namespace = Some("apps".to_owned());
        cluster
    }

    #[test]
    fn adoption_waits_until_the_purge_has_a_result() {
        let mut cluster = requested();
        assert!(awaits_purge(&cluster, &released()));
        assert!(!awaits_purge(&cluster, &stored_tenant()), "an active tenant can always be changed");
        let request = cluster.spec.maintenance.purge.clone().unwrap();
        cluster.status.get_or_insert_default().purge = Some(PurgeStatus { request, refusal: None });
        assert!(!awaits_purge(&cluster, &released()));
    }

    #[test]
    fn only_a_tenant_that_cannot_get_the_data_allows_a_purge() {
        let taken = "conditions: [{type: Accepted, status: 'False', reason: TenantNameTaken, message: m, \
                     lastTransitionTime: '2026-01-01T00:00:00Z'}]";
        for (status, consent, expected) in [
            (String::new(), "u0", true),
            (taken.to_owned(), "u0", false),
            (taken.to_owned(), "u2", true),
            (format!("{taken}, predecessorUid: u1"), "u0", true),
        ] {
            let mut successor = tenant("name: acme, uid: u2", "");
            successor.status = serde_yaml::from_str(&format!("{{{status}}}")).unwrap();
            let mut cluster = requested();
            cluster.annotations_mut().insert(adoption_annotation("acme"), consent.to_owned());
            assert_eq!(may_adopt(&successor, &cluster, "acme"), expected, "{status} {consent}");
        }
        assert!(!may_adopt(
            &tenant("name: acme, uid: u2", "tenantName: other"),
            &requested(),
            "acme"
        ));
    }

    #[tokio::test]
    async fn data_is_kept_for_a_day_after_its_restore() {
        let now = Timestamp::now().as_second();
        for (restored_at, is_kept) in [(now - 23 * 3_600, true), (now - 25 * 3_600, false)] {
            let restore = json!({
                "metadata": { "name": "all", "creationTimestamp": Timestamp::from_second(restored_at).unwrap() },
                "spec": { "clusterRef": { "name": "prod" }, "from": { "backupRef": "nightly" } },
                "status": { "restored": 1 },
            });
            let context = context(move |path| {
                if path.ends_with("kvrestores") {
                    return (200, json!({ "metadata": {}, "items": [restore] }));
                }
                (404, json!({ "status": "Failure", "reason": "NotFound", "code": 404 }))
            });
            let report = &TenantReport {
                credential_issued_at: restored_at as u64,
                ..released()
            };
            let cluster = requested();
            let copy = TenantCopy { shard: 0, report };
            let mut request = cluster.spec.maintenance.purge.clone().unwrap();
            request.ids = vec![data_id(&cluster, copy)];
            let refusal = check(&context, &cluster, &request, copy).await.unwrap();
            assert_eq!(refusal.is_some(), is_kept, "{refusal:?}");
        }
    }
}
