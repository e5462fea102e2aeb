//! `DELETE /keys/{key}`: returns 204 whether or not the record existed; `KV-Existed` reports which.

use axum::{
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kvfleet_api::header as kv;

use crate::{
    app::{Action, Keys, Verb, check_sizes},
    http::request::{condition, context::RequestContext, headers, idempotency::Payload, key, timestamp},
    protocol::problem::Failure,
    state::{Delete, Operation},
};

pub(in crate::http) async fn delete(ctx: &mut RequestContext, tenant: String, path_key: Option<&str>) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let key = key::parse(path_key, &mut query)?;
    let timestamp_ms = timestamp::from_query(&mut query)?;
    let ack = ctx.ack(&mut query)?;
    query.finish()?;
    headers::check(ctx.headers(), &[kv::IF_REVISION, kv::IDEMPOTENCY_KEY], &[header::IF_MATCH])?;
    let conditions = condition::for_write(ctx.headers())?;
    let ids = ctx.request_ids(&[], Payload::Opaque, false)?;
    let deadline = ctx.deadline()?;
    ctx.body.expect_empty().await?;

    let action = Action::new(&tenant, Verb::Delete, Keys::One(&key), 0);
    let admission = ctx.port.app.admit(&principal, action, deadline).await?;
    check_sizes(admission.tenant(), &key, &[])?;
    let condition = conditions.resolve(&ctx.port.app, &principal, &action, &key, deadline).await?;
    let delete = Operation::Delete(Delete { key, condition }).with_timestamp(timestamp_ms);
    let app = &ctx.port.app;
    let propose = |delete, request| app.delete(&admission, delete, request, deadline);
    let deletion = ids.submit(delete, propose).await?;
    ctx.port.app.wait_for_ack(ack, deletion.revision, deadline).await?;

    let mut response = StatusCode::NO_CONTENT.into_response();
    let headers = response.headers_mut();
    let existed = if deletion.revision.is_some() { "true" } else { "false" };
    headers.insert(HeaderName::from_static(kv::EXISTED), HeaderValue::from_static(existed));
    if let Some(revision) = deletion.revision {
        headers.insert(HeaderName::from_static(kv::REVISION), revision.into());
    }
    Ok(response)
}
