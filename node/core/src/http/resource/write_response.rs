//! Builds the response to a single-record write: 201 for a new record, otherwise 200 with the record or 204 without it. An idempotent
//! request gets the record as it was written, so that every retry gets the same response.

use axum::{
    http::{HeaderName, HeaderValue, StatusCode},
    response::{IntoResponse, Response},
};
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
    result: &OpResponse,
    default: PreferReturn,
    deadline: Instant,
) -> Result<Response, Failure> {
    let written = put_result(result)?;
    let item = match (PreferReturn::parse(ctx.headers()).unwrap_or(default), result.record()) {
        (PreferReturn::Minimal, _) => None,
        (PreferReturn::Representation, Some(record)) if may_read(&ctx.port.app, principal, tenant, key, deadline).await => {
            let json = item::encode(key, &record, record.updated_at_ms);
            let mut response = body::with_type("application/json", json.into());
            set_written(&written, response.headers_mut());
            Some(response)
        }
        (PreferReturn::Representation, Some(_)) => None,
        // The write has succeeded, so a failure to read the record back is ignored.
        (PreferReturn::Representation, None) => Box::pin(read_back(ctx, principal, tenant, key, written.revision, deadline))
            .await
            .ok(),
    };
    Ok(with_item(ctx, item, &written))
}

/// Builds the response without the record, whatever the client prefers.
pub(super) fn build_minimal(ctx: &RequestContext, result: &OpResponse) -> Result<Response, Failure> {
    Ok(with_item(ctx, None, &put_result(result)?))
}

fn put_result(result: &OpResponse) -> Result<PutResult, Failure> {
    result.written().ok_or_else(|| unexpected("the result of another operation"))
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
