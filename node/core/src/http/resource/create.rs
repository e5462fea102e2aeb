//! `POST /keys`: creates a record from an envelope. Returns 201 with its `Location`, or 409 if the key exists.

use axum::{http::header, response::Response};
use kvfleet_api::header as kv;

use super::write_response;
use crate::{
    app::{Action, Keys, Verb, key_exists, refused, value_too_large},
    http::request::{
        body::BufferedBody,
        context::RequestContext,
        headers,
        idempotency::Payload,
        key, kind,
        operations::{self, RawOperation},
        prefer::PreferReturn,
        reject, timestamp,
    },
    protocol::{json, problem::Failure},
    state::Refusal,
};

/// JSON may escape one byte of a value as six.
const MAX_ESCAPE_FACTOR: u64 = 6;
const ENVELOPE_OVERHEAD: u64 = 64 << 10;

pub(in crate::http) async fn create(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let timestamp_ms = timestamp::from_query(&mut query)?;
    let ack = ctx.ack(&mut query)?;
    query.finish()?;
    headers::check(ctx.headers(), &[kv::IDEMPOTENCY_KEY], &[])?;
    kind::check_json(ctx.headers())?;
    let deadline = ctx.deadline()?;
    let action = Action::new(&tenant, Verb::Put, Keys::InBody, ctx.body.declared_len());
    let admission = ctx.port.app.admit(&principal, action, deadline).await?;
    let limit = admission.tenant().config.limits.max_value_size;
    let memory = ctx.port.app.memory(&admission);
    let max_bytes = limit.saturating_mul(MAX_ESCAPE_FACTOR).saturating_add(ENVELOPE_OVERHEAD);
    let BufferedBody { value: body, share } = ctx.body.read(max_bytes, Some(memory), || value_too_large(limit)).await?;
    let body = json::to_utf8(body)?;
    let raw: RawOperation<'_> = json::parse(&body)?;
    let operation = raw
        .require_op(operations::OpType::Create)?
        .into_operation(&body, "", ctx.port.app.now_ms())?;
    if timestamp_ms.is_some() && operation.has_timestamp() {
        let detail = "the body also has a timestamp; give only one";
        return Err(reject::parameter("timestamp", detail));
    }
    let operation = operation.with_timestamp(timestamp_ms);
    let location = key::location(&admission.tenant().name, operation.key());
    let written_key = operation.key().to_owned();
    let deadline = ctx.deadline()?;
    let returns_record = PreferReturn::parse(ctx.headers()) == Some(PreferReturn::Representation);
    let ids = ctx.request_ids(&body, Payload::JSON, returns_record)?;
    let app = &ctx.port.app;
    let propose = |operation, request| app.write_once(&admission, operation, request, deadline);
    let result = match ids.submit(operation, propose).await? {
        Err(Refusal::PreconditionFailed { current }) => return Err(key_exists(current)),
        outcome => outcome.map_err(refused)?,
    };
    ctx.port.app.wait_for_ack(ack, result.revision(), deadline).await?;
    drop((body, share));

    let mut response = write_response::build(
        ctx,
        &principal,
        &admission.tenant().name,
        &written_key,
        &result,
        PreferReturn::Minimal,
        deadline,
    )
    .await?;
    response.headers_mut().insert(header::LOCATION, location);
    Ok(response)
}
