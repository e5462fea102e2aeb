//! Decides whether a new Tenant is the successor of the one that stored a tenant, or only has its namespace's name and its own.
//!
//! The members record when a tenant's credentials were issued, which only its Tenant or a restore can cause. A namespace that already
//! existed then is the same namespace. The API server sets a creation time, so the next owner of the name cannot claim an earlier one.

use k8s_openapi::{
    api::core::v1::{Namespace, ServiceAccount},
    jiff::Timestamp,
};
use kube::{Api, ResourceExt};
use kvfleet_api::tenant::TenantReport;
use kvfleet_crds::{
    KvCluster, KvRestore,
    conditions::{ConditionType, find},
    names::adoption_annotation,
};

use super::{fetch::TenantObservation, input::ReconcileInput, restores};
use crate::{error::Error, runtime::context::Context, tenant::names::is_own};

/// The allowed difference between the clocks of the members and of the API server. The deletion of a namespace takes longer.
const CLOCK_TOLERANCE_SECONDS: i64 = 2;
/// The time after a restore in which the namespaces of its tenants may be created.
const RESTORE_GRACE_SECONDS: i64 = 24 * 3_600;

/// Whether the stored tenant has this Tenant's namespace and name, but belongs to an earlier namespace, and the KvCluster has not
/// consented to its adoption. Such a tenant must be neither adopted nor destroyed.
pub async fn is_of_earlier_namespace(observed: &TenantObservation<'_>) -> Result<bool, Error> {
    let ReconcileInput { shared, tenant, names, .. } = observed.input;
    let Some(cluster) = &observed.cluster else { return Ok(false) };
    let Some(stored) = observed.lookup.stored() else { return Ok(false) };
    if stored.config.owner != names.owner || is_own(tenant, stored) {
        return Ok(false);
    }

    // The cluster's own namespace holds the volumes, so it has the data anyway.
    let consent = cluster.annotations().get(&adoption_annotation(&names.tenant));
    if names.namespace == names.cluster.0 || consent == tenant.metadata.uid.as_ref() {
        return Ok(false);
    }

    let context = &shared.context;
    let issued_at = i64::try_from(stored.credential_issued_at).unwrap_or_default();
    let created_at = namespace_created_at(context, &names.namespace).await?;
    let created_at = created_at.unwrap_or_else(|| Timestamp::now().as_second());
    if !is_after(created_at, issued_at) {
        return Ok(false);
    }

    Ok(!follows_restore(created_at, restored_at(context, cluster, stored).await?))
}

/// Returns when a KvRestore or restored volumes brought the tenant to this cluster, in Unix seconds.
pub async fn restored_at(context: &Context, cluster: &KvCluster, stored: &TenantReport) -> Result<Option<i64>, Error> {
    let issued_at = i64::try_from(stored.credential_issued_at).unwrap_or_default();
    let restores = restores::of_cluster(context, cluster).await?;
    if restores.iter().any(|restore| has_created(restore, &stored.name, issued_at)) {
        return Ok(Some(issued_at));
    }

    let cluster_namespace_at = namespace_created_at(context, &cluster.namespace().unwrap_or_default()).await?;
    Ok(volumes_restored_at(cluster, cluster_namespace_at, issued_at))
}

/// Whether `one` is certainly later than `other`. Both are Unix seconds, from different clocks.
fn is_after(one: i64, other: i64) -> bool {
    one > other.saturating_add(CLOCK_TOLERANCE_SECONDS)
}

/// A restore brings a tenant to new namespaces on purpose, so only their names can identify them.
pub fn follows_restore(namespace_created_at: i64, restored_at: Option<i64>) -> bool {
    restored_at.is_some_and(|restored_at| namespace_created_at <= restored_at.saturating_add(RESTORE_GRACE_SECONDS))
}

/// Whether the restore was running when the tenant `name` got its credentials. A commit issues them for a tenant that it creates.
fn has_created(restore: &KvRestore, name: &str, issued_at: i64) -> bool {
    let Some(status) = restore.status.as_ref().filter(|status| status.restored > Some(0)) else {
        return false;
    };
    let started = restore.creation_timestamp();
    let completed = find(&status.conditions, ConditionType::READY).filter(|_| restore.is_completed());

    restore.spec.may_create(name)
        && started.is_some_and(|started| !is_after(started.0.as_second(), issued_at))
        && completed.is_none_or(|completed| !is_after(issued_at, completed.last_transition_time.0.as_second()))
}

/// Returns when the KvCluster was created, if its volumes come from an earlier namespace, as after a restore with Velero.
fn volumes_restored_at(cluster: &KvCluster, cluster_namespace_at: Option<i64>, issued_at: i64) -> Option<i64> {
    let created = cluster.creation_timestamp()?;
    is_after(cluster_namespace_at?, issued_at).then_some(created.0.as_second())
}

/// Returns the creation time in Unix seconds. With `watchNamespaces`, the operator may not read namespaces, and uses the ServiceAccount
/// `default`. That is missing only while its namespace is being created or deleted.
async fn namespace_created_at(context: &Context, namespace: &str) -> Result<Option<i64>, Error> {
    let client = context.client.clone();
    let metadata = if context.config.watch_namespaces.is_empty() {
        let found = Api::<Namespace>::all(client).get_metadata_opt(namespace).await;
        found.map(|found| found.map(|found| found.metadata))
    } else {
        let accounts = Api::<ServiceAccount>::namespaced(client, namespace);
        let found = accounts.get_metadata_opt("default").await;
        found.map(|found| found.map(|found| found.metadata))
    };
    let metadata = metadata.map_err(Error::kubernetes(format!("read the creation time of namespace {namespace}")))?;
    Ok(metadata.and_then(|metadata| metadata.creation_timestamp).map(|at| at.0.as_second()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn time(second: i64) -> String {
        Timestamp::from_second(second).unwrap().to_string()
    }

    #[test]
    fn only_a_restore_that_was_running_has_created_the_tenant() {
        for (ready, name, issued_at, expected) in [
            ("True", "acme", 150, true),
            ("True", "acme", 202, true),
            ("True", "acme", 203, false),
            ("True", "acme", 97, false),
            ("True", "other", 150, false),
            ("False", "acme", 300, true),
        ] {
            let ready = json!({ "type": "Ready", "status": ready, "reason": "R", "message": "", "lastTransitionTime": time(200) });
            let restore = json!({
                "metadata": { "creationTimestamp": time(100) },
                "spec": { "clusterRef": { "name": "prod" }, "from": { "backupRef": "nightly" }, "tenants": [{ "name": "acme" }] },
                "status": { "restored": 1, "conditions": [ready] },
            });
            let restore = serde_json::from_value(restore).unwrap();
            assert_eq!(has_created(&restore, name, issued_at), expected, "{ready} {name} {issued_at}");
        }
    }

    #[test]
    fn names_are_trusted_for_a_day_after_the_volumes_came_to_a_new_namespace() {
        let cluster = json!({ "metadata": { "creationTimestamp": time(1_000) }, "spec": { "storage": { "size": "1Gi" } } });
        let cluster = serde_json::from_value(cluster).unwrap();
        for (cluster_namespace_at, namespace_at, expected) in [
            (Some(990), 995, true),
            (Some(990), 1_000 + RESTORE_GRACE_SECONDS, true),
            (Some(990), 1_001 + RESTORE_GRACE_SECONDS, false),
            // Only the KvCluster was created again.
            (Some(10), 995, false),
            (None, 995, false),
        ] {
            let restored_at = volumes_restored_at(&cluster, cluster_namespace_at, 500);
            let is_trusted = follows_restore(namespace_at, restored_at);
            assert_eq!(is_trusted, expected, "{cluster_namespace_at:?} {namespace_at}");
        }
    }
}
