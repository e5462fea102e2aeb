//! A tenant that the members serve, and whose Tenant is not in the cache: it is gone, or this operator cannot read it.
//!
//! In: what the log holds. Out: released when its Tenant is gone, suspended when the cluster no longer consents. A cache may lag behind, and
//! access is not refused on a guess: the API server itself is asked. Absent: the end of a suspension, which needs the Tenant's spec.

use kube::{Api, ResourceExt};
use kvfleet_api::tenant::{Access, TenantState, TenantStatus};
use kvfleet_crds::{KvCluster, Tenant};

use super::{
    members::Members,
    place::{put, release},
    shared::Shared,
};
use crate::{error::Error, runtime::key::key};

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Release,
    Suspend,
}

/// # Errors
/// [`Error::Kubernetes`]; [`Error::Member`]
pub async fn settle(shared: &Shared, cluster: &KvCluster, members: &Members, stored: &TenantStatus) -> Result<(), Error> {
    match step(shared, cluster, stored).await? {
        Some(Step::Release) => release(members, stored).await?,
        Some(Step::Suspend) => {
            let mut config = stored.config.clone();
            config.limits.access = Access::Suspended;
            put(members, &stored.name, &config).await?;
            tracing::info!(tenant = config.owner, "suspended: the cluster no longer allows its namespace");
        }
        None => {}
    }
    Ok(())
}

/// A pause is waited out. A tenant of a namespace that is not watched is left as it is.
async fn step(shared: &Shared, cluster: &KvCluster, stored: &TenantStatus) -> Result<Option<Step>, Error> {
    let context = &shared.context;
    let Some((namespace, name)) = stored.config.owner.split_once('/') else {
        return Ok(None);
    };
    if cluster.spec.maintenance.paused || stored.state != TenantState::Active || !context.caches.knows_tenants(namespace) {
        return Ok(None);
    }
    let live = Api::<Tenant>::namespaced(context.client.clone(), namespace)
        .get_metadata_opt(name)
        .await;
    let live = live.map_err(Error::kubernetes(format!("read Tenant {namespace}/{name}")))?;
    let live = live.filter(|live| live.metadata.deletion_timestamp.is_none());
    if live.and_then(|live| live.uid()).as_ref() != Some(&stored.config.uid) {
        return Ok(Some(Step::Release));
    }
    if stored.config.limits.access == Access::Suspended || shared.consents.ask(cluster, namespace).await?.is_ok() {
        return Ok(None);
    }
    let (namespace, name) = key(cluster);
    let live = Api::<KvCluster>::namespaced(context.client.clone(), &namespace)
        .get_metadata_opt(&name)
        .await;
    let live = live.map_err(Error::kubernetes(format!("read KvCluster {namespace}/{name}")))?;
    let is_latest = live.is_some_and(|live| live.uid() == cluster.uid() && live.metadata.generation == cluster.metadata.generation);
    Ok(is_latest.then_some(Step::Suspend))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use serde_json::json;

    use super::*;
    use crate::{runtime::tests::context, tenant::fixtures::placed};

    #[tokio::test]
    async fn a_tenant_that_cannot_be_read_is_suspended_when_consent_is_withdrawn() {
        let context = context(|path| {
            let uid = if path.ends_with("/apps/tenants/acme") { "u1" } else { "c1" };
            (200, json!({ "metadata": { "uid": uid, "generation": 2 } }))
        });
        context.caches.tenant_scopes()[0].listed.store(true, Ordering::Relaxed);
        let shared = Shared::new(context);
        for (from, generation, uid, access, expected) in [
            ("Same", 2, "u1", Access::ReadOnly, Some(Step::Suspend)),
            ("Same", 2, "u1", Access::Suspended, None),
            ("Same", 1, "u1", Access::ReadWrite, None),
            ("All", 2, "u1", Access::ReadWrite, None),
            ("All", 2, "u0", Access::ReadWrite, Some(Step::Release)),
        ] {
            let metadata = json!({ "namespace": "storage", "name": "prod", "uid": "c1", "generation": generation });
            let spec = json!({ "storage": { "size": "1Gi" }, "tenancy": { "allowedNamespaces": { "from": from } } });
            let cluster = serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
            let mut stored = placed();
            (stored.config.uid, stored.config.limits.access) = (uid.to_owned(), access);
            assert_eq!(
                step(&shared, &cluster, &stored).await.unwrap(),
                expected,
                "{from} {generation} {uid}"
            );
        }
    }
}
