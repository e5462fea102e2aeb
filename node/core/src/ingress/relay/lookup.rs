//! The request with which a member asks another shard for a tenant: `HEAD /shards/N/tenants/NAME[?origin=SHARD.ID]`.
//!
//! The response is 204 if the shard serves the tenant, and otherwise 404, with headers that describe a move. A release without this lookup
//! also responds with 404, and has no grants, users or moves.

use axum::{
    body::Body,
    extract::Request,
    http::{HeaderMap, StatusCode, Uri},
    response::{IntoResponse, Response},
};

use super::{connection::probe_path, link::Links};
use crate::{
    app::{Presence, TenantRef},
    state::TenantId,
};

const LEFT_FOR: &str = "kvfleet-left-for";
const ARRIVES_FROM: &str = "kvfleet-arrives-from";
/// Absent from the responses of releases that match the name alone. Their tenants have never moved.
const CHECKS_ORIGIN: &str = "kvfleet-checks-origin";

fn path(shard: u32, name: &str) -> String {
    format!("{}/tenants/{name}", probe_path(shard))
}

/// Reads a header whose value is the number of a shard.
pub(super) fn shard_header(headers: &HeaderMap, name: &str) -> Option<u32> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// Asks `shard` for the tenant. Returns `None` if it does not respond.
pub(super) async fn send(links: &Links, shard: u32, tenant: TenantRef<&str>) -> Option<Presence> {
    let query = tenant.origin.map(|(shard, id)| format!("?origin={shard}.{}", id.0));
    let request = Request::head(path(shard, tenant.name) + &query.unwrap_or_default());
    let link = links.get(shard).await?;
    let mut connection = link.connection().await?;
    let (head, _) = connection
        .sender
        .send_request(request.body(Body::empty()).ok()?)
        .await
        .ok()?
        .into_parts();
    link.release(connection);
    let is_match = head.headers.contains_key(CHECKS_ORIGIN) || tenant.origin.is_none_or(|(origin, _)| origin == shard);
    matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_FOUND).then(|| Presence {
        is_served: is_match && head.status == StatusCode::NO_CONTENT,
        left_for: shard_header(&head.headers, LEFT_FOR),
        arrives_from: shard_header(&head.headers, ARRIVES_FROM),
    })
}

/// Returns the tenant of a lookup that is addressed to `shard`.
pub(super) fn parse(uri: &Uri, shard: u32) -> Option<TenantRef<&str>> {
    let mut tenant = TenantRef::named(uri.path().strip_prefix(&path(shard, ""))?);
    if let Some(query) = uri.query() {
        let (shard, id) = query.strip_prefix("origin=")?.split_once('.')?;
        tenant.origin = Some((shard.parse().ok()?, TenantId(id.parse().ok()?)));
    }
    Some(tenant)
}

/// Builds the response to a lookup.
pub fn lookup_response(presence: Presence) -> Response {
    let mut response = if presence.is_served {
        StatusCode::NO_CONTENT
    } else {
        StatusCode::NOT_FOUND
    }
    .into_response();
    response.headers_mut().insert(CHECKS_ORIGIN, 1.into());
    for (name, shard) in [(LEFT_FOR, presence.left_for), (ARRIVES_FROM, presence.arrives_from)] {
        if let Some(shard) = shard {
            response.headers_mut().insert(name, shard.into());
        }
    }
    response
}
