//! `POST /lists/{key}`: adds elements to a list or takes some off, and answers with the list's envelope, without the elements that stay: a
//! change of a long list costs what a change of a short one costs.

use axum::{http::StatusCode, response::Response};
use kvfleet_api::tenant::TenantLimits;

use super::json_write::{JsonWrite, set_revision};
use crate::{
    app::{unexpected, value_too_large},
    http::{
        request::{context::RequestContext, operations::RawListChange},
        response::{body, item},
    },
    protocol::{json, problem::Failure},
    state::{OpResponse, list_text_limit},
};

/// What a body has beside the elements.
const BODY_OVERHEAD: u64 = 4 << 10;

pub(in crate::http) async fn change(ctx: &mut RequestContext, tenant: String, path_key: Option<String>) -> Result<Response, Failure> {
    let limit = |limits: &TenantLimits| (list_text_limit(limits) + BODY_OVERHEAD, value_too_large(limits.max_value_size));
    let request = JsonWrite::read(ctx, &tenant, path_key.as_deref(), limit).await?;
    let value = &request.body.value;
    let raw: RawListChange<'_> = json::parse(value)?;
    let operation = raw.into_operation(value, request.key.clone(), request.condition, ctx.port.app.now_ms())?;
    let OpResponse::List(result) = request.execute(ctx, operation).await? else {
        return Err(unexpected("the answer of another operation"));
    };
    let (created, revision) = (result.created && result.changed, result.header.revision);
    // As of the change: the same request gets the same answer again.
    let now_ms = if result.changed {
        result.header.updated_at_ms
    } else {
        ctx.port.app.now_ms()
    };
    let json = item::encode_list(&request.key, *result, now_ms);
    let mut response = body::with_type("application/json", json.into());
    *response.status_mut() = if created { StatusCode::CREATED } else { StatusCode::OK };
    set_revision(revision, &mut response);
    Ok(response)
}
