//! The end of a Tenant that carries the finalizer: its data and its credentials go before it does.
//!
//! In: a Tenant that is being deleted. Out: nothing of it is left, then the finalizer is lifted. It looks at less than a reconciliation
//! does, so that a spec which is refused can still be deleted. Absent: Tenants without the finalizer, which [`super::survey`] releases.

use std::time::{Duration, Instant};

use kube::{Api, runtime::events::EventType};
use kvfleet_api::{
    Code,
    tenant::{DeleteMode, TenantState, TenantStatus},
};
use kvfleet_crds::{KvCluster, Tenant, cluster::Formation, tenant::DeletionPolicy};

use super::{
    apply::remove_secret,
    fetch::{Group, fetch},
    finalizer,
    members::Members,
    names::Names,
    place::release,
    shared::Shared,
    status::write_deleting,
};
use crate::error::Error;

/// How soon it is asked again whether the cluster exists.
const AGAIN: Duration = Duration::from_secs(1);

/// Takes one step towards the end, and says when the next is due; none: there is none.
///
/// # Errors
/// [`Error::Kubernetes`]; [`Error::Member`]
pub async fn clean_up(shared: &Shared, tenant: &Tenant, names: &Names) -> Result<Option<Duration>, Error> {
    if !finalizer::is_on(tenant) {
        return Ok(None);
    }
    let fetched = fetch(shared, tenant, names).await?;
    let wait = async |why: &str| {
        let why = if fetched.consent.is_ok() {
            why
        } else {
            "the KvCluster has not confirmed the deletion"
        };
        write_deleting(&shared.context, tenant, why).await
    };
    match (&fetched.cluster, &fetched.group) {
        // The way out when the cluster cannot be asked: the policy was changed, and the survey releases the tenant.
        _ if tenant.spec.deletion_policy == DeletionPolicy::Retain => {}
        (None, _) => {
            if fetched.consent.is_ok() && cluster_exists(shared, names).await? {
                return Ok(Some(AGAIN));
            }
            warn_of_data_left(shared, tenant).await;
        }
        (Some(cluster), _) if cluster.metadata.deletion_timestamp.is_some() => warn_of_data_left(shared, tenant).await,
        (Some(cluster), _) if !can_hold(cluster, tenant) => {}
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
            if let Some(stored) = fetched.group.stored().filter(|stored| is_its_data(stored, names)) {
                // The cache may show a policy that has been changed since, or a Tenant that has a successor by now.
                let Some(live) = finalizer::read(&shared.context.client, tenant).await? else {
                    return Ok(None);
                };
                match live.spec.deletion_policy {
                    DeletionPolicy::Delete => destroy(members, stored, names).await?,
                    DeletionPolicy::Retain if stored.state == TenantState::Active => release(members, stored).await?,
                    DeletionPolicy::Retain => {}
                }
            }
        }
    }
    let context = &shared.context;
    // A namespace that goes takes the right on Secrets first, and the Secret itself with it. Waiting for the right would keep the
    // finalizer, and with it the namespace, permanently. With `watchNamespaces` the right is the chart's, and only its absence is seen.
    if !context.terminating.holds(tenant) {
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

async fn destroy(members: &Members, stored: &TenantStatus, names: &Names) -> Result<(), Error> {
    let (name, uid) = (stored.name.as_str(), stored.config.uid.as_str());
    let answer = members
        .ask("delete the tenant", |client, address| async move {
            client.delete_tenant(address, name, uid, DeleteMode::Delete).await
        })
        .await;
    match answer {
        Ok(()) => {
            tracing::info!(tenant = names.owner, name, "its data is deleted");
            Ok(())
        }
        // Another Tenant has the name by now: this one's data is gone.
        Err(Error::Member { source, .. }) if source.code() == Some(Code::Conflict) => Ok(()),
        Err(error) => Err(error),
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

/// The data is given up only after an uncached read.
async fn cluster_exists(shared: &Shared, names: &Names) -> Result<bool, Error> {
    let (namespace, name) = &names.cluster;
    if !can_name_a_cluster(name) {
        return Ok(false);
    }
    let api: Api<KvCluster> = Api::namespaced(shared.context.client.clone(), namespace);
    let live = api
        .get_metadata_opt(name)
        .await
        .map_err(Error::kubernetes(format!("read KvCluster {name}")))?;
    Ok(live.is_some())
}

/// `clusterRef.name` is free text, and goes into a URL unescaped: `?watch=true` would make a read that does not end.
fn can_name_a_cluster(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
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

    #[test]
    fn a_cluster_name_cannot_change_the_request() {
        assert!(can_name_a_cluster("prod-2"));
        for name in ["?watch=true", "prod/status", "..", "a b", "%2f"] {
            assert!(!can_name_a_cluster(name), "{name}");
        }
    }
}
