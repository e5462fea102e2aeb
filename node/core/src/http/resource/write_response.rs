//! Builds the response to a single-record write: 201 for a new record, otherwise 200 with the record or 204 without it. An idempotent
//! request gets the record as it was written, so that every retry gets the same response.

use axum::{
    http::{HeaderName, HeaderValue, StatusCode},
    response::{IntoResponse, Response},
};
use kvfleet_api::header as kv;
use tokio::time::Instant;

use super::get::read_back;
use crate::{
    app::{Action, App, Keys, Principal, Verb, unexpected},
    http::{
        request::{context::RequestContext, prefer::PreferReturn},
        response::{body, headers::set_written, spare_headers},
    },
    protocol::{item, problem::Failure},
    state::{OpResponse, PutResult},
};

/// Builds the response. It includes the record if the client prefers that, or has no preference and `default` is to include it.
pub(super) async fn build(
    ctx: &mut RequestContext,
    principal: &Principal,
    tenant: &str,
    key: &str,
    written: &PutResult,
    default: PreferReturn,
    deadline: Instant,
) -> Response {
    let item = match PreferReturn::parse(ctx.headers()).unwrap_or(default) {
        PreferReturn::Minimal => None,
        // The write has succeeded, so a failure to read the record back is ignored.
        PreferReturn::Representation => Box::pin(read_back(ctx, principal, tenant, key, written.revision, deadline))
            .await
            .ok(),
    };
    with_item(ctx, item, written)
}

/// Like `build`, for an endpoint that supports `Idempotency-Key`.
pub(super) async fn build_idempotent(
    ctx: &mut RequestContext,
    principal: &Principal,
    tenant: &str,
    key: &str,
    result: &OpResponse,
    default: PreferReturn,
    deadline: Instant,
) -> Result<Response, Failure> {
    let written = result.written().ok_or_else(|| unexpected("the result of another operation"))?;
    if !ctx.headers().contains_key(kv::IDEMPOTENCY_KEY) {
        return Ok(build(ctx, principal, tenant, key, &written, default, deadline).await);
    }
    let app = ctx.port.app.clone();
    let item = match (PreferReturn::parse(ctx.headers()).unwrap_or(default), result.record()) {
        (PreferReturn::Minimal, _) => None,
        (PreferReturn::Representation, Some(record)) if may_read(&app, principal, tenant, key, deadline).await => {
            let json = item::encode(key, &record, record.updated_at_ms);
            let mut response = body::with_type("application/json", json.into());
            set_written(&written, response.headers_mut());
            Some(response)
        }
        (PreferReturn::Representation, Some(_)) => None,
        // The record was too large to cache.
        (PreferReturn::Representation, None) => Box::pin(read_back(ctx, principal, tenant, key, written.revision, deadline))
            .await
            .ok(),
    };
    Ok(with_item(ctx, item, &written))
}

/// A token may have only the write scope.
async fn may_read(app: &App, principal: &Principal, tenant: &str, key: &str, deadline: Instant) -> bool {
    let action = Action::new(tenant, Verb::Get, Keys::One(key), 0);
    app.allows(principal, action, deadline).await
}

fn with_item(ctx: &RequestContext, item: Option<Response>, written: &PutResult) -> Response {
    let preferred = PreferReturn::parse(ctx.headers());
    let applied = if item.is_some() {
        PreferReturn::Representation
    } else {
        PreferReturn::Minimal
    };
    let mut response = item.unwrap_or_else(|| {
        let mut response = StatusCode::NO_CONTENT.into_response();
        *response.headers_mut() = spare_headers::take();
        set_written(written, response.headers_mut());
        response
    });
    if written.created {
        *response.status_mut() = StatusCode::CREATED;
    }
    if preferred == Some(applied) {
        let name = HeaderName::from_static("preference-applied");
        response.headers_mut().insert(name, HeaderValue::from_static(applied.as_str()));
    }
    response
}
