//! Identifies the caller of a request, and the shard that must serve it.

use std::sync::Arc;

use kvfleet_api::Code;
use tokio::time::Instant;

use crate::{
    app::{Principal, no_grant},
    auth::Credential,
    config::is_dns_label,
    http::{
        port::DataPort,
        relay::{Destination, Forwarded, Location, Searcher},
    },
    protocol::problem::Failure,
};

/// An authenticated caller.
#[derive(Clone, Debug)]
pub(crate) enum Caller {
    Local(Principal),
    /// The tenant is on another shard. Its id means another tenant on this one, so no handler may see it.
    Remote(Destination),
}

/// The failure with which a handler hands a request for another shard to the relay.
pub(crate) fn other_shard() -> Failure {
    Failure::new(Code::TokenInvalid, "the token is for another shard")
}

/// Identifies the bearer of a token that names its tenant. Returns `None` for a ServiceAccount or OIDC token.
pub(super) fn by_token(port: &DataPort, head: &axum::http::request::Parts, credential: &Arc<Credential>) -> Option<Caller> {
    let shard = credential.tenant()?.shard;
    if port.relay.is_own_shard(shard, || head.extensions.get::<Forwarded>().is_some()) {
        return Principal::new(credential).map(Caller::Local);
    }
    Some(Caller::Remote(port.relay.destination(shard, Some(credential))))
}

/// Identifies the bearer of a ServiceAccount or OIDC token as a caller of `tenant`.
pub(crate) async fn by_grant(
    port: &DataPort,
    forwarded: Option<Forwarded>,
    credential: &Arc<Credential>,
    tenant: &str,
    deadline: Instant,
) -> Result<Caller, Failure> {
    match locate(port, forwarded, tenant, Searcher::Token, deadline).await? {
        Location::Here => port.app.bind_external(credential, tenant, deadline).await.map(Caller::Local),
        Location::Shard(shard) => Ok(Caller::Remote(port.relay.destination(shard, Some(credential)))),
        Location::Nowhere => Err(no_grant()),
    }
}

/// Finds the shard of a tenant. A forwarded request has had its one hop, so only this shard is searched for it.
pub(crate) async fn locate(
    port: &DataPort,
    forwarded: Option<Forwarded>,
    tenant: &str,
    searcher: Searcher,
    deadline: Instant,
) -> Result<Location, Failure> {
    if port.app.has_tenant(tenant) {
        return Ok(Location::Here);
    }
    if !is_dns_label(tenant) {
        return Ok(Location::Nowhere);
    }
    let is_here = port.app.confirm_tenant(tenant, deadline);
    if forwarded.is_some() {
        return Ok(if is_here.await? { Location::Here } else { Location::Nowhere });
    }
    port.relay.locate(tenant, searcher, port.auth.shards(), is_here, deadline).await
}
