//! Handles a tenant that the members serve but whose Tenant is not in the cache, because it was deleted or cannot be parsed.
//!
//! The tenant is released if its Tenant is deleted, and suspended if the cluster no longer allows its namespace. Caches can lag, so access
//! is revoked only after a read from the API server. Ceilings, overrides and `maintenance.readOnly` apply too. Nothing is widened here, because
//! that needs the Tenant's spec. These steps also run below the floor: every release supports them, and no status could report that they
//! wait.

use kube::{
    Api,
    api::{ApiResource, DynamicObject},
    runtime::reflector::ObjectRef,
};
use kvfleet_api::tenant::{Access, TenantReport, TenantRequest, TenantState};
use kvfleet_crds::{KvCluster, Tenant};
use serde_json::Value;

use crate::{
    error::Error,
    runtime::{caches::triggers::ClusterChange, context::Context, key::key},
    tenant::{
        apply::members::{put, release},
        observe::{
            input::{Confirmation, confirm_cluster},
            members::ShardMembers,
        },
        shared::SharedState,
        validate::resolve::{Settings, exceeds_policy},
    },
};

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Release,
    Suspend,
    Restrict,
}

pub async fn reconcile(shared: &SharedState, cluster: &KvCluster, members: &ShardMembers, stored: &TenantReport) -> Result<(), Error> {
    let Some(step) = next_step(shared, cluster, stored).await? else {
        return Ok(());
    };
    // If the cached KvCluster is stale, leave the step to the next resync.
    let Some(confirmation) = confirm_cluster(&shared.context, cluster).await? else {
        return Ok(());
    };
    match step {
        Step::Release => {
            release(members, stored, confirmation).await?;
            // The next resync lists the data as retained.
            shared.context.triggers.change(ClusterChange::TenantDeleted(key(cluster)));
            // A successor may have taken the tenant over since the check, and has to activate it again.
            let owner = stored.config.owner.split_once('/');
            let owner = owner.map(|(namespace, name)| (namespace.to_owned(), name.to_owned()));
            if let Some(successor) = owner.and_then(|owner| shared.context.caches.tenant(&owner)) {
                shared.context.triggers.tenant(ObjectRef::from_obj(&*successor));
            }
        }
        Step::Suspend | Step::Restrict => {
            let mut settings = Settings::restricted(stored, cluster);
            if step == Step::Suspend {
                settings.limits.access = Access::Suspended;
            }
            store(members, stored, settings, confirmation).await?;
        }
    }
    Ok(())
}

/// Lowers a served tenant to the cluster's policy without its Tenant, which is stuck in deletion or has not adopted it yet.
pub async fn restrict(context: &Context, cluster: &KvCluster, members: &ShardMembers, stored: &TenantReport) -> Result<(), Error> {
    if !cluster.spec.maintenance.paused
        && exceeds_policy(stored, cluster)
        && let Some(confirmation) = confirm_cluster(context, cluster).await?
    {
        store(members, stored, Settings::restricted(stored, cluster), confirmation).await?;
    }
    Ok(())
}

async fn store(members: &ShardMembers, stored: &TenantReport, settings: Settings, confirmation: Confirmation) -> Result<(), Error> {
    // The listing can be seconds old, and a put would create a tenant again that was destroyed since. The next resync sees any change.
    let current = members.tenant(&stored.name).await?;
    if current.is_none_or(|current| (current.id, current.revision) != (stored.id, stored.revision)) {
        return Ok(());
    }

    let mut request = TenantRequest::from(stored);
    request.config.limits = settings.limits;
    request.weight = settings.weight;
    put(members, &stored.name, &request, confirmation).await?;
    tracing::info!(tenant = stored.config.owner, "restricted a tenant without the spec of its Tenant");
    Ok(())
}

/// Returns no step while the cluster is paused, or for a tenant of an unwatched namespace.
async fn next_step(shared: &SharedState, cluster: &KvCluster, stored: &TenantReport) -> Result<Option<Step>, Error> {
    let context = &shared.context;
    let Some((namespace, name)) = stored.config.owner.split_once('/') else {
        return Ok(None);
    };
    if cluster.spec.maintenance.paused || stored.state != TenantState::Active || !context.caches.tenants_synced(namespace) {
        return Ok(None);
    }
    // Untyped, because the Tenant may hold a value that this operator cannot parse.
    let api = Api::<DynamicObject>::namespaced_with(context.client.clone(), namespace, &ApiResource::erase::<Tenant>(&()));
    let live = api.get_opt(name).await;
    let live = live.map_err(Error::kubernetes(format!("read Tenant {namespace}/{name}")))?;
    let live = live.filter(|live| live.metadata.deletion_timestamp.is_none());
    let uid = Some(stored.config.uid.as_str());
    let has_uid = |live: DynamicObject| {
        live.metadata.uid.as_deref() == uid || live.data.pointer("/status/predecessorUid").and_then(Value::as_str) == uid
    };
    if !live.is_some_and(has_uid) {
        return Ok(Some(Step::Release));
    }
    if stored.config.limits.access == Access::Suspended || shared.consents.check(cluster, namespace).await?.is_ok() {
        return Ok(exceeds_policy(stored, cluster).then_some(Step::Restrict));
    }
    Ok(Some(Step::Suspend))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use serde_json::json;

    use super::*;
    use crate::{
        runtime::tests::context,
        tenant::fixtures::{cluster, stored_tenant},
    };

    #[tokio::test]
    async fn unreadable_tenant_is_suspended_when_consent_is_withdrawn() {
        let context = context(|_| {
            (
                200,
                json!({ "metadata": { "uid": "u1" }, "status": { "predecessorUid": "inherited" } }),
            )
        });
        context.caches.tenant_caches()[0].listed.store(true, Ordering::Relaxed);
        let shared = SharedState::new(context);
        for (from, uid, access, expected) in [
            ("Same", "u1", Access::ReadOnly, Some(Step::Suspend)),
            ("Same", "u1", Access::Suspended, None),
            ("All", "u1", Access::ReadWrite, None),
            ("All", "inherited", Access::ReadWrite, None),
            ("All", "u0", Access::ReadWrite, Some(Step::Release)),
        ] {
            let metadata = json!({ "namespace": "storage", "name": "prod" });
            let spec = json!({ "storage": { "size": "1Gi" }, "tenancy": { "allowedNamespaces": { "from": from } } });
            let cluster = serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
            let mut stored = stored_tenant();
            stored.config.uid = uid.to_owned();
            stored.config.limits.access = access;
            assert_eq!(next_step(&shared, &cluster, &stored).await.unwrap(), expected, "{from} {uid}");
        }
        for policy in [
            "maintenance: {readOnly: true}, tenancy: {allowedNamespaces: {from: All}}",
            "tenancy: {allowedNamespaces: {from: All}, ceilings: {ttl: {max: 1h}}}",
            "tenancy: {allowedNamespaces: {from: All}, overrides: [{tenant: acme, access: Suspended}]}",
        ] {
            let step = next_step(&shared, &cluster(policy), &stored_tenant()).await.unwrap();
            assert_eq!(step, Some(Step::Restrict), "{policy}");
        }
    }
}
