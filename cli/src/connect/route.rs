//! Chooses how a Tenant is reached without `--endpoint`.

use k8s_openapi::api::core::v1::Secret;
use kvfleet_crds::{
    Tenant,
    names::{ClusterNames, PORT_DATA},
};

use super::{
    kubernetes::Kubernetes,
    location::{Location, cluster_of},
    options::Need,
    tunnel::Tunnel,
};
use crate::error::{Error, ErrorKind, Result};

pub(super) enum Route {
    /// A port-forward to the members, or to the cluster's relay.
    Forwarded(Tunnel),
    /// The KvCluster's `service.externalUrl`.
    Published(Location),
}

/// Tries the members, the published address and the relay, in that order.
///
/// The members come first, because only that route reaches each of them, also without a quorum. The API server denies it to a team.
pub(super) async fn choose(kubernetes: &Kubernetes, tenant: &Tenant, secret: Option<&Secret>, need: Need) -> Result<Route> {
    let (namespace, cluster) = cluster_of(tenant);
    let status = tenant.status.as_ref();
    let shard = status.and_then(|status| status.shard).unwrap_or(0);
    let members_error = match Tunnel::to_members(kubernetes, &namespace, cluster, shard, need).await {
        Ok(tunnel) => return Ok(Route::Forwarded(tunnel)),
        Err(error) => error,
    };

    if let Some(secret) = secret
        && let Some(published) = Location::published(secret, status.and_then(|status| status.tenant_name.as_deref()))?
    {
        return Ok(Route::Published(published));
    }
    if members_error.kind != ErrorKind::Denied {
        return Err(members_error);
    }

    let relay = ClusterNames::new(cluster).relay_pod();
    let relay_error = match Tunnel::to_pod(kubernetes, &namespace, &relay, PORT_DATA).await {
        Ok(tunnel) => return Ok(Route::Forwarded(tunnel)),
        Err(error) => error,
    };
    let mut message = format!(
        "cannot reach KvCluster {namespace}/{cluster}: ask its owner to set spec.service.externalUrl, or to add it to the chart's `relays` \
         and bind you to the Role {cluster}-relay; or pass --endpoint. To forward to its members, {members_error}"
    );
    if relay_error.kind != ErrorKind::Denied {
        message = format!("{relay_error}; {message}");
    }
    Err(Error::new(relay_error.kind, message))
}
