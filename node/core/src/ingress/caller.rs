//! Identifies the caller of a request, and the shard that must serve it.
//!
//! A member serves a token if it has a tenant of that name and origin. Otherwise the first member guesses the shard, and a member that
//! gets a forwarded request searches for it.

use std::{sync::Arc, time::Duration};

use kvfleet_api::{Code, error::Outcome};
use tokio::time::{Instant, sleep};

use crate::{
    app::{self, HOLD_INTERVAL, Principal, TenantRef},
    auth::Credential,
    config::is_dns_label,
    ingress::{
        port::DataPort,
        relay::{Destination, Forwarded, Routing, Search, is_shard_removed},
    },
    protocol::problem::Failure,
    state::{Tenant, TenantId},
};

/// A request that waits for the commit of a move searches again after this time.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// An authenticated caller.
#[derive(Clone, Debug)]
pub enum Caller {
    Local(Principal),
    /// The tenant is on another shard.
    Remote(Destination),
}

impl Caller {
    /// The key under which the caller's connections are counted.
    pub fn connection_key(&self) -> TenantId {
        match self {
            Caller::Local(principal) => principal.claimed_id(),
            Caller::Remote(destination) => destination.share_key,
        }
    }
}

/// The location of a tenant.
pub(crate) enum Location {
    Here(Arc<Tenant>),
    Shard(u32),
    Nowhere,
}

/// The failure with which a handler hands a request for another shard to the relay.
pub(crate) fn other_shard() -> Failure {
    Failure::new(Code::TokenInvalid, "the token is for another shard")
}

/// Returns the tenant that a token or a password is for, or `None` for a ServiceAccount or OIDC token.
pub fn claimed_tenant<'c>(
    port: &DataPort,
    credential: &'c Credential,
    forwarded: impl FnOnce() -> Option<Forwarded>,
) -> Option<TenantRef<&'c str>> {
    if let Some(password) = credential.password() {
        return Some(TenantRef::named(password.tenant()));
    }
    let claimed = credential.tenant()?;
    let own = port.relay.shard();
    let mut shard = claimed.shard;
    if shard != own && port.relay.ignores_shard_claim(shard, || forwarded().is_some()) {
        let tenant = port.app.latest_view().tenant(claimed.name);
        shard = tenant.map_or(own, |tenant| tenant.token_identity(own).0);
    }
    Some(TenantRef {
        name: claimed.name,
        origin: Some((shard, claimed.id)),
    })
}

/// Identifies the bearer of a token without I/O. Returns `None` if that needs [`by_search`].
pub fn by_token(port: &DataPort, credential: &Arc<Credential>, forwarded: impl Fn() -> Option<Forwarded>) -> Option<Caller> {
    let tenant = claimed_tenant(port, credential, &forwarded)?;
    let own = port.relay.shard();
    let row = port.app.find_tenant(tenant, own);
    if let Some(row) = row.as_ref().filter(|row| row.left_for().is_none()) {
        let principal = Principal::new(credential, row);
        return principal.may_be_scheduled(row).then_some(Caller::Local(principal));
    }
    // The route of a password must expire, because its tenant may no longer exist.
    if credential.password().is_some() {
        return None;
    }
    if forwarded().is_some() || !port.relay.knows_other_shards() {
        return None;
    }
    let shards = port.auth.shards();
    let origin = || match tenant.origin {
        Some((shard, _)) if row.is_none() && !is_shard_removed(credential, shards) => Some(shard),
        _ => None,
    };
    let shard = port
        .relay
        .cached_route(tenant, shards)
        .or_else(origin)
        .filter(|shard| *shard != own)?;
    Some(Caller::Remote(port.relay.destination(shard, Some(credential))))
}

/// Identifies the bearer of any token as a caller of `tenant`.
pub async fn by_search(
    port: &DataPort,
    credential: &Arc<Credential>,
    tenant: TenantRef<&str>,
    routing: Routing,
    deadline: Instant,
) -> Result<Caller, Failure> {
    let remote = |shard| Ok(Caller::Remote(port.relay.destination(shard, Some(credential))));
    match (locate(port, Some(credential), tenant, routing, deadline).await?, tenant.origin) {
        (Location::Here(row), Some(_)) => Ok(Caller::Local(Principal::new(credential, &row))),
        (Location::Here(row), None) => port.app.bind_external(credential, &row, deadline).await.map(Caller::Local),
        (Location::Shard(shard), _) => remote(shard),
        // The attempt to forward tells the client which shard to use.
        (Location::Nowhere, Some((shard, _))) if shard != port.relay.shard() && !port.relay.knows_other_shards() => remote(shard),
        (Location::Nowhere, _) => Err(app::no_tenant(credential)),
    }
}

/// Finds the shard of a tenant. If the tenant has left for this one, waits for the commit. A login has no credential.
pub(crate) async fn locate(
    port: &DataPort,
    credential: Option<&Credential>,
    tenant: TenantRef<&str>,
    mut routing: Routing,
    deadline: Instant,
) -> Result<Location, Failure> {
    let app = &port.app;
    let relay = &port.relay;
    let own = port.relay.shard();
    loop {
        if let Some(row) = app.find_tenant(tenant, own).filter(|row| row.left_for().is_none()) {
            return Ok(Location::Here(row));
        }
        if !is_dns_label(tenant.name) {
            return Ok(Location::Nowhere);
        }
        let search = Search {
            tenant,
            credential,
            routing,
            shards: port.auth.shards(),
            deadline,
        };
        let found = Box::pin(relay.locate(app, search)).await;
        let local = app.presence(tenant, own);
        match (found, local.arrives_from, local.left_for) {
            _ if local.is_served => continue,
            (Ok(Some(shard)), ..) if shard != own => return Ok(Location::Shard(shard)),
            // The stage belongs to another tenant of that name, or to one that was deleted.
            (Ok(None), Some(_), None) if relay.knows_other_shards() => return Ok(Location::Nowhere),
            (Ok(Some(_)), ..) | (_, Some(_), _) => {}
            (_, None, Some(target)) if relay.knows_other_shards() => return Ok(Location::Shard(target)),
            (_, None, Some(target)) => return Err(moved_to(target)),
            (Ok(None), None, None) => return Ok(Location::Nowhere),
            (Err(failure), None, None) => return Err(failure),
        }
        let hold = |_| relay.acquire_slot(relay.destination(own, credential));
        let _slot = local.arrives_from.map(hold).transpose()?;
        let search_at = deadline.min(Instant::now() + SEARCH_INTERVAL);
        loop {
            sleep(HOLD_INTERVAL).await;
            if Instant::now() >= search_at || app.presence(tenant, own).arrives_from.is_none() {
                break;
            }
        }
        if Instant::now() >= deadline {
            return Err(app::moving());
        }
        routing = Routing::Fresh;
    }
}

/// Returns the reason for the end of a streamed response. If its tenant has disappeared, a search tells a deletion from a move, for which
/// the result is `moved()`.
pub(crate) async fn explain_end(port: &DataPort, principal: &Principal, failure: Failure, moved: fn() -> Failure) -> Failure {
    if !app::is_moving(&failure.0) {
        return failure;
    }
    let Ok(deadline) = port.app.deadline(None) else { return failure };
    let credential = principal.credential();
    let tenant = claimed_tenant(port, credential, || None).unwrap_or(TenantRef::named(principal.claimed_name()));
    match locate(port, Some(credential), tenant, Routing::Fresh, deadline).await {
        Ok(Location::Here(_) | Location::Shard(_)) => moved(),
        Ok(Location::Nowhere) => app::no_tenant(credential),
        Err(failure) => failure,
    }
}

fn moved_to(shard: u32) -> Failure {
    let detail = format!("the tenant has moved to shard {shard}, and this member knows no other shard; use a member of shard {shard}");
    Failure::new(Code::NoLeader, detail).outcome(Outcome::NotApplied)
}
