//! Finalizes a deleted Tenant: deletes its data and credentials, then removes the finalizer.
//!
//! Cleanup skips validation, so that a Tenant with a rejected spec can still be deleted. Tenants without the finalizer are released by the
//! periodic resync.

pub mod duplicate;
pub mod finalizer;
pub mod orphan;

use std::time::{Duration, Instant};

use kube::{ResourceExt, runtime::events::EventType};
use kvfleet_api::tenant::{TenantReport, TenantState};
use kvfleet_crds::{KvCluster, Tenant, cluster::Formation, names::ANNOTATION_FORMED, tenant::DeletionPolicy};

use super::{
    apply::{
        members::destroy,
        route::{record_shard, recorded_shard},
        secrets,
    },
    names::TenantNames,
    observe::{
        fetch::{Lookup, fetch},
        input::ReconcileInput,
        succession::is_of_earlier_namespace,
    },
    shared::SharedState,
    status::write_deleting,
};
use crate::{error::Error, runtime::key::key};

/// Runs one cleanup step. Returns the requeue delay, if a retry is needed.
pub async fn clean_up(input: &ReconcileInput<'_>) -> Result<Option<Duration>, Error> {
    let shared = input.shared;
    let tenant = &*input.tenant;
    let names = &input.names;
    if !finalizer::is_present(tenant) {
        return Ok(None);
    }
    let observed = fetch(input).await;
    let report_waiting = async |cause: &str| {
        let cause = if observed.consent.is_ok() {
            cause
        } else {
            "the KvCluster has not confirmed the deletion"
        };
        write_deleting(&shared.context, tenant, cause).await
    };
    let cluster = observed
        .cluster
        .as_deref()
        .filter(|cluster| cluster.metadata.deletion_timestamp.is_none());
    match (cluster, &observed.lookup) {
        // Changing the policy to `Retain` unblocks deletion when the cluster is unreachable. The resync then releases the tenant.
        _ if tenant.spec.deletion_policy == DeletionPolicy::Retain => {}
        (None, _) => {
            input.confirm().await?;
            warn_data_not_deleted(shared, tenant).await;
        }
        (Some(cluster), _) if !may_hold_data(shared, cluster, tenant) => _ = input.confirm().await?,
        // Nothing is released or destroyed during a pause. The finalizer stays until a watch reports that the pause has ended.
        (Some(cluster), _) if cluster.spec.maintenance.paused => {
            report_waiting("the KvCluster is paused (maintenance.paused)").await?;
            return Ok(None);
        }
        (Some(_), Lookup::Unavailable(cause) | Lookup::Unreachable { cause, .. }) => {
            report_waiting(cause).await?;
            return Ok(observed.lookup.requeue());
        }
        (Some(_), Lookup::Moving) => {
            report_waiting(&Error::Moving.to_string()).await?;
            return Err(Error::Moving);
        }
        (Some(_), Lookup::Busy { requeue }) => return Ok(Some(*requeue)),
        (Some(_), Lookup::Reached { members, .. }) => {
            // Confirm even if nothing was found, because a shard that the cache lacks may hold the data.
            let confirmation = input.confirm().await?;
            // A retry after the deletion of the current copy must not delete an outdated one.
            let is_elsewhere = recorded_shard(tenant).is_some_and(|shard| shard != members.shard());
            let is_outdated = |stored: &TenantReport| is_elsewhere && stored.state == TenantState::Released;
            if let Some(stored) = observed
                .lookup
                .stored()
                .filter(|stored| owns_data(stored, names) && !is_outdated(stored))
                && !Box::pin(is_of_earlier_namespace(&observed)).await?
            {
                if is_elsewhere {
                    record_shard(input, members.shard()).await?;
                    // The watch event of that write triggers the next step.
                    return Ok(None);
                }
                destroy(members, stored, confirmation).await?;
                shared.balancers.get(&names.cluster).lock().await.forget(&names.tenant);
            }
        }
    }
    let context = &shared.context;
    // A terminating namespace deletes the RoleBinding first, and later the Secret itself. Waiting for the permission would block the
    // finalizer, and thus the namespace, forever. With `watchNamespaces` the chart owns the binding, so a denial is the only sign. With
    // `--cascade=orphan` the Secrets are kept.
    let is_orphaning = tenant.finalizers().iter().any(|finalizer| finalizer == "orphan");
    if !context.terminating.contains(tenant) && !is_orphaning {
        match secrets::remove(&observed).await {
            Ok(()) => {}
            Err(error) if error.is_namespace_terminating() => context.terminating.record(tenant, &context.caches, Instant::now()),
            Err(error) if error.is_rbac_denied() && !context.config.watch_namespaces.is_empty() => {}
            Err(error) => return Err(error),
        }
    }
    finalizer::remove(&context.client, tenant).await?;
    Ok(None)
}

/// Includes the data of a predecessor with the same namespace and name, which this Tenant would have adopted.
fn owns_data(stored: &TenantReport, names: &TenantNames) -> bool {
    stored.config.owner == names.owner
}

/// Emits a warning event: the tenant's data is deleted or retained together with the cluster's volumes.
async fn warn_data_not_deleted(shared: &SharedState, tenant: &Tenant) {
    if tenant.status.as_ref().is_some_and(|status| status.shard.is_some()) {
        let note = "the KvCluster was deleted first, so the tenant's data was not deleted: if its volume claims were retained, delete them to \
             destroy it";
        shared
            .context
            .event(tenant, EventType::Warning, "DataNotDeleted", "Delete", note.to_owned())
            .await;
    }
}

/// A cluster that was never formed holds no data. After a restore of the namespace, only its volume claims show that it was.
fn may_hold_data(shared: &SharedState, cluster: &KvCluster, tenant: &Tenant) -> bool {
    let is_formed = cluster
        .status
        .iter()
        .flat_map(|status| &status.shards)
        .any(|shard| shard.formation != Formation::Pending);
    let claims = shared.context.caches.claims(&key(cluster));
    let has_formed_claim = claims.iter().any(|claim| claim.annotations().contains_key(ANNOTATION_FORMED));
    is_formed || has_formed_claim || tenant.status.as_ref().is_some_and(|status| status.shard.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures::{stored_tenant, tenant};

    #[test]
    fn tenant_owns_only_its_own_and_its_predecessors_data() {
        let mut acme = tenant("name: acme, uid: u2", "");
        assert!(owns_data(&stored_tenant(), &TenantNames::of(&acme, None)));
        assert!(!owns_data(
            &stored_tenant(),
            &TenantNames::of(&tenant("name: rival, uid: u3", "tenantName: acme"), None)
        ));
        acme.metadata.namespace = Some("other".to_owned());
        assert!(!owns_data(&stored_tenant(), &TenantNames::of(&acme, None)));
    }
}
