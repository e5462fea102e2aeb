//! `POST /lists/{key}`: pushes or pops elements, and returns the list's envelope. The remaining elements are omitted, so the cost does not
//! depend on the list's length.

use axum::{http::StatusCode, response::Response};
use kvfleet_api::tenant::TenantLimits;

use super::json_write::{JsonWrite, set_revision};
use crate::{
    app::{unexpected, value_too_large},
    http::{
        request::{context::RequestContext, operations::RawListChange},
        response::body,
    },
    protocol::{item, json, problem::Failure},
    state::{Kind, OpResponse, list_text_limit},
};

/// Bytes of a body besides the elements.
const BODY_OVERHEAD: u64 = 4 << 10;

pub(in crate::http) async fn change(ctx: &mut RequestContext, tenant: String, path_key: Option<&str>) -> Result<Response, Failure> {
    let limit = |limits: &TenantLimits| (list_text_limit(limits) + BODY_OVERHEAD, value_too_large(limits.max_value_size));
    let request = JsonWrite::read(ctx, &tenant, path_key, limit).await?;
    let value = &request.body.value;
    let raw: RawListChange<'_> = json::parse(value)?;
    let operation = raw.into_operation(value, request.key.clone(), request.condition, ctx.port.app.now_ms())?;
    let OpResponse::List(mut result) = request.execute(ctx, Kind::List, operation).await? else {
        return Err(unexpected("the result of another operation"));
    };
    // The write may have shown that the permissions have changed.
    if !request.may_read(ctx).await? {
        result.header.metadata = Default::default();
    }
    let created = result.created && result.changed;
    let revision = result.header.revision;
    // Use the time of the change, so that a retry gets the same response.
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
