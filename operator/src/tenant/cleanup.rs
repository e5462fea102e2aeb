//! The end of a Tenant that carries the finalizer: its data and its credentials go before it does.
//!
//! In: a Tenant that is being deleted. Out: nothing of it is left, then the finalizer is lifted. It looks at less than a reconciliation
//! does, so that a spec which is refused can still be deleted. Absent: Tenants without the finalizer, which [`super::resync::survey`] releases.

pub mod finalizer;
pub mod orphan;

use std::time::{Duration, Instant};

use kube::{ResourceExt, runtime::events::EventType};
use kvfleet_api::tenant::TenantStatus;
use kvfleet_crds::{KvCluster, Tenant, cluster::Formation, tenant::DeletionPolicy};

use super::{
    apply::remove_secret,
    names::Names,
    observe::{
        basis::Basis,
        fetch::{Group, fetch},
    },
    shared::Shared,
    status::write_deleting,
};
use crate::error::Error;

/// Takes one step towards the end, and says when the next is due; none: there is none.
///
/// # Errors
/// [`Error::Kubernetes`]; [`Error::Member`]; [`Error::Stale`]
pub async fn clean_up(basis: &Basis<'_>) -> Result<Option<Duration>, Error> {
    let (shared, tenant, names) = (basis.shared, &*basis.tenant, &basis.names);
    if !finalizer::is_on(tenant) {
        return Ok(None);
    }
    let fetched = fetch(basis).await;
    let wait = async |why: &str| {
        let why = if fetched.consent.is_ok() {
            why
        } else {
            "the KvCluster has not confirmed the deletion"
        };
        write_deleting(&shared.context, tenant, why).await
    };
    let cluster = fetched
        .cluster
        .as_deref()
        .filter(|cluster| cluster.metadata.deletion_timestamp.is_none());
    match (cluster, &fetched.group) {
        // The way out when the cluster cannot be asked: the policy was changed, and the survey releases the tenant.
        _ if tenant.spec.deletion_policy == DeletionPolicy::Retain => {}
        (None, _) => {
            basis.confirm().await?;
            warn_of_data_left(shared, tenant).await;
        }
        (Some(cluster), _) if !can_hold(cluster, tenant) => _ = basis.confirm().await?,
        // Nothing is released or destroyed during a pause, and the finalizer stays until it ends, which is watched.
        (Some(cluster), _) if cluster.spec.maintenance.paused => {
            wait("the KvCluster is paused (maintenance.paused)").await?;
            return Ok(None);
        }
        (Some(_), Group::Unavailable(why) | Group::Unreachable { why, .. }) => {
            wait(why).await?;
            return Ok(fetched.group.again());
        }
        (Some(_), Group::Busy { again }) => return Ok(Some(*again)),
        (Some(_), Group::Reached { members, .. }) => {
            // Also when nothing was found: a shard that the cache lacks may hold the data.
            let confirmed = basis.confirm().await?;
            if let Some(stored) = fetched.group.stored().filter(|stored| is_its_data(stored, names)) {
                members.destroy(stored, confirmed).await?;
            }
        }
    }
    let context = &shared.context;
    // A namespace that goes takes the right on Secrets first, and the Secret itself with it. Waiting for the right would keep the
    // finalizer, and with it the namespace, permanently. With `watchNamespaces` the right is the chart's, and only its absence is seen.
    // With `--cascade=orphan` the Secret stays.
    let is_orphaning = tenant.finalizers().iter().any(|finalizer| finalizer == "orphan");
    if !context.terminating.holds(tenant) && !is_orphaning {
        match remove_secret(shared, tenant, names).await {
            Ok(()) => {}
            Err(error) if error.is_namespace_terminating() => context.terminating.note(tenant, &context.caches, Instant::now()),
            Err(error) if error.lacks_right() && !context.config.watch_namespaces.is_empty() => {}
            Err(error) => return Err(error),
        }
    }
    finalizer::remove(&context.client, tenant).await?;
    Ok(None)
}

/// Also what a predecessor of the same namespace and name left, which this Tenant would have adopted.
fn is_its_data(stored: &TenantStatus, names: &Names) -> bool {
    stored.config.owner == names.owner
}

/// Its data goes, or stays, with the volumes of the cluster.
async fn warn_of_data_left(shared: &Shared, tenant: &Tenant) {
    if tenant.status.as_ref().is_some_and(|status| status.shard.is_some()) {
        let note =
            "the KvCluster went first, so the tenant's data was not deleted: if its volume claims were retained, delete them to destroy it";
        shared
            .context
            .event(tenant, EventType::Warning, "DataNotDeleted", "Delete", note.to_owned())
            .await;
    }
}

/// A cluster that was never formed holds nothing.
fn can_hold(cluster: &KvCluster, tenant: &Tenant) -> bool {
    let is_formed = cluster
        .status
        .iter()
        .flat_map(|status| &status.shards)
        .any(|shard| shard.formation != Formation::Pending);
    is_formed || tenant.status.as_ref().is_some_and(|status| status.shard.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant::fixtures::{placed, tenant};

    #[test]
    fn a_tenant_destroys_the_data_of_its_predecessor_and_of_no_rival() {
        let mut acme = tenant("name: acme, uid: u2", "");
        assert!(is_its_data(&placed(), &Names::of(&acme)));
        assert!(!is_its_data(
            &placed(),
            &Names::of(&tenant("name: rival, uid: u3", "tenantName: acme"))
        ));
        acme.metadata.namespace = Some("other".to_owned());
        assert!(!is_its_data(&placed(), &Names::of(&acme)));
    }
}
