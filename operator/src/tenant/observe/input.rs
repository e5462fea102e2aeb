//! The objects on which a reconcile decides. They are read again from the API server before it writes to members or issues a Secret.
//!
//! Every write to members requires a [`Confirmation`] of the [`ReconcileInput`]. It costs two reads per writing reconcile, or three with a
//! namespace selector. The Tenant's status is not compared, because status writes are conditional on the resource version.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Resource, ResourceExt};
use kvfleet_crds::{KvCluster, Tenant, cluster::Formation};
use tokio::sync::OnceCell;

use super::consent::Consent;
use crate::{
    error::Error,
    runtime::{
        caches::tenants::cluster_of,
        context::Context,
        key::{Key, key},
    },
    tenant::{names::TenantNames, shared::SharedState},
};

/// Proof that the input matched the API server. Only this module can create one.
#[derive(Clone, Copy, Debug)]
pub struct Confirmation(());

pub struct ReconcileInput<'a> {
    pub shared: &'a SharedState,
    pub tenant: Arc<Tenant>,
    pub names: TenantNames,
    pub cluster: Option<Arc<KvCluster>>,
    /// `Ok` if there is no cluster.
    pub consent: Consent,
    is_current: OnceCell<bool>,
}

impl<'a> ReconcileInput<'a> {
    /// Builds the input from the caches. Fails if the cluster's consent cannot be determined.
    pub async fn cached(shared: &'a SharedState, tenant: Arc<Tenant>) -> Result<Self, Error> {
        let cluster = shared.context.caches.cluster(&cluster_of(&tenant));
        let names = TenantNames::of(&tenant, cluster.as_deref());
        let consent = match &cluster {
            Some(cluster) => shared.consents.check(cluster, &names.namespace).await?,
            None => Ok(()),
        };
        Ok(ReconcileInput {
            shared,
            tenant,
            names,
            cluster,
            consent,
            is_current: OnceCell::new(),
        })
    }

    /// Reads the same input from the API server, so it needs no confirmation. Returns `None` if the Tenant was deleted.
    pub async fn live(&self) -> Result<Option<Self>, Error> {
        let shared = self.shared;
        let api = Api::<Tenant>::namespaced(shared.context.client.clone(), &self.names.namespace);
        let tenant = api.get_opt(&self.tenant.name_any()).await;
        let tenant = tenant.map_err(Error::kubernetes(format!("read Tenant {}", self.names.owner)))?;
        let Some(tenant) = tenant.filter(|live| live.uid() == self.tenant.uid()).map(Arc::new) else {
            return Ok(None);
        };
        let cluster = read_cluster(&shared.context, &cluster_of(&tenant)).await?;
        let names = TenantNames::of(&tenant, cluster.as_deref());
        let consent = match &cluster {
            Some(cluster) => shared.consents.check_live(cluster, &names.namespace).await?,
            None => Ok(()),
        };
        Ok(Some(ReconcileInput {
            shared,
            tenant,
            names,
            cluster,
            consent,
            is_current: true.into(),
        }))
    }

    pub fn matches(&self, other: &Self) -> bool {
        spec_version(&*self.tenant) == spec_version(&*other.tenant)
            && self.cluster.as_deref().map(cluster_version) == other.cluster.as_deref().map(cluster_version)
            && self.consent.is_ok() == other.consent.is_ok()
    }

    /// Compares the input with the API server, and caches the result. Fails with [`Error::Stale`] if they differ.
    pub async fn confirm(&self) -> Result<Confirmation, Error> {
        let compare = || async { Box::pin(self.live()).await.map(|live| live.is_some_and(|live| self.matches(&live))) };
        let is_current = self.is_current.get_or_try_init(compare).await?;
        is_current.then_some(Confirmation(())).ok_or(Error::Stale)
    }

    /// Reads a Secret of the Tenant's namespace from the API server.
    pub async fn read_secret(&self, name: &str) -> Result<Option<Secret>, Error> {
        let namespace = &self.names.namespace;
        let read = async {
            let live = Api::<Secret>::namespaced(self.shared.context.client.clone(), namespace)
                .get_opt(name)
                .await;
            live.map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))
        };
        Box::pin(self.shared.bindings.with(namespace, read)).await
    }

    /// Returns whether a confirmation has found the input stale.
    pub fn is_stale(&self) -> bool {
        self.is_current.get() == Some(&false)
    }
}

/// Confirms a decision whose only cached input is the cluster. Returns `None` if that is stale.
pub async fn confirm_cluster(context: &Context, cached: &KvCluster) -> Result<Option<Confirmation>, Error> {
    let live = read_cluster(context, &key(cached)).await?;
    Ok((live.as_deref().map(cluster_version) == Some(cluster_version(cached))).then_some(Confirmation(())))
}

async fn read_cluster(context: &Context, (namespace, name): &Key) -> Result<Option<Arc<KvCluster>>, Error> {
    if !context.caches.is_watched(namespace) || !is_valid_cluster_name(name) {
        return Ok(None);
    }
    let live = Api::<KvCluster>::namespaced(context.client.clone(), namespace).get_opt(name).await;
    Ok(live
        .map_err(Error::kubernetes(format!("read KvCluster {namespace}/{name}")))?
        .map(Arc::new))
}

/// Identifies a version of the spec. The resource version would change with every status write.
fn spec_version(object: &impl Resource) -> impl PartialEq {
    let metadata = object.meta();
    (&metadata.uid, metadata.generation, metadata.deletion_timestamp.is_some())
}

/// Adds the relevant parts of the cluster's status: which shards may hold data, and the TLS settings that go into Secrets.
fn cluster_version(cluster: &KvCluster) -> impl PartialEq {
    let shards = cluster.status.iter().flat_map(|status| &status.shards);
    let pending: Vec<bool> = shards.map(|shard| shard.formation == Formation::Pending).collect();
    let tls = cluster.status.as_ref().and_then(|status| status.tls.as_ref());
    (
        spec_version(cluster),
        pending,
        tls.map(|tls| (tls.mode, &tls.endpoint, &tls.ca_bundle)),
    )
}

/// `clusterRef.name` is free text and goes into a URL unescaped. `?watch=true` would start a read that never ends.
fn is_valid_cluster_name(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::runtime::tests::context;

    #[tokio::test]
    async fn only_the_latest_cluster_is_confirmed() {
        let cluster = |uid: &str, generation: i64| {
            let metadata = json!({ "namespace": "storage", "name": "prod", "uid": uid, "generation": generation });
            json!({ "metadata": metadata, "spec": { "storage": { "size": "1Gi" } } })
        };
        let context = context(move |_| (200, cluster("c1", 2)));
        for (uid, generation, is_confirmed) in [("c1", 2, true), ("c1", 1, false), ("c0", 2, false)] {
            let cached = serde_json::from_value(cluster(uid, generation)).unwrap();
            assert_eq!(confirm_cluster(&context, &cached).await.unwrap().is_some(), is_confirmed);
        }
    }

    #[test]
    fn a_cluster_name_cannot_change_the_request() {
        assert!(is_valid_cluster_name("prod-2"));
        for name in ["?watch=true", "prod/status", "..", "a b", "%2f"] {
            assert!(!is_valid_cluster_name(name), "{name}");
        }
    }
}
