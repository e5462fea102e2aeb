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

/// Tries the members. If that is denied, it tries the address in `secret`, and then the relay.
///
/// The members come first, because only that route reaches each of them, also without a quorum. The API server denies it to a team.
pub(super) async fn choose(kubernetes: &Kubernetes, tenant: &Tenant, secret: Option<&Secret>, need: Need) -> Result<Route> {
    let (namespace, cluster) = cluster_of(tenant);
    let status = tenant.status.as_ref();
    let shard = status.and_then(|status| status.shard).unwrap_or(0);
    let members_error = match Tunnel::to_members(kubernetes, &namespace, cluster, shard, need).await {
        Ok(tunnel) => return Ok(Route::Forwarded(tunnel)),
        Err(error) if error.kind == ErrorKind::Denied => error,
        Err(error) => return Err(error),
    };

    if let Some(secret) = secret
        && let Some(published) = Location::published(secret, status.and_then(|status| status.tenant_name.as_deref()))?
    {
        return Ok(Route::Published(published));
    }

    let relay = ClusterNames::new(cluster).relay_pod();
    let relay_error = match Tunnel::to_pod(kubernetes, &namespace, &relay, PORT_DATA).await {
        Ok(tunnel) => return Ok(Route::Forwarded(tunnel)),
        Err(error) => error,
    };
    let address = match secret {
        Some(_) => "to set spec.service.externalUrl",
        None => "for its external address, which only the token of a Secret uses without --endpoint",
    };
    let mut message = format!(
        "cannot reach KvCluster {namespace}/{cluster}: pass --endpoint, or ask its owner {address}, or to add it to the chart's `relays` \
         and bind you to the Role {cluster}-relay. To forward to its members, {members_error}"
    );
    if relay_error.kind != ErrorKind::Denied {
        message = format!("{relay_error}; {message}");
    }
    Err(Error::new(relay_error.kind, message))
}
