//! `PUT /keys/{key}`: returns 201 if it creates the record, and 204 if it replaces one.

use axum::{http::header, response::Response};
use kvfleet_api::header as kv;

use super::write_response;
use crate::{
    app::{Action, Keys, Verb, check_collection, check_sizes, refused, value_too_large},
    http::request::{
        body::BufferedBody,
        condition,
        context::RequestContext,
        expiry, headers,
        idempotency::Payload,
        key,
        kind::{self, DeclaredKind},
        metadata,
        prefer::PreferReturn,
        timestamp,
    },
    protocol::problem::Failure,
    state::{Kind, Operation, Put, list_text_limit},
};

/// Validates and admits the request from its head alone, so that the body of a rejected request is never read.
pub(in crate::http) async fn put(ctx: &mut RequestContext, tenant: &str, path_key: Option<&str>) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let key = key::parse_borrowed(path_key, &mut query)?;
    let ttl = expiry::from_query(&mut query, || ctx.port.app.now_ms())?;
    let timestamp_ms = timestamp::from_query(&mut query)?;
    let ack = ctx.ack(&mut query)?;
    query.finish()?;
    headers::check(
        ctx.headers(),
        &[kv::KIND, kv::IF_REVISION, kv::META_PREFIX, kv::METADATA, kv::IDEMPOTENCY_KEY],
        &[header::IF_MATCH, header::IF_NONE_MATCH],
    )?;
    let conditions = condition::for_write(ctx.headers())?;
    let declared = DeclaredKind::parse(ctx.headers())?;
    let metadata = metadata::from_headers(ctx.headers())?;
    let deadline = ctx.deadline()?;

    let action = Action::new(tenant, Verb::Put, Keys::One(&key), ctx.body.declared_len());
    let admission = ctx.port.app.admit(&principal, action, deadline).await?;
    let tenant = admission.tenant();
    check_sizes(tenant, &key, &metadata)?;
    let condition = conditions.resolve(&ctx.port.app, &principal, &action, &key, deadline).await?;
    let limit = match declared.kind {
        Kind::List => list_text_limit(&tenant.config.limits),
        _ => tenant.config.limits.max_value_size,
    };
    let memory = ctx.port.app.memory(&admission);
    // Hold the share until the write completes: the body stays in memory while it waits for a leader or a disk.
    let BufferedBody { value, share } = ctx.body.read(limit, Some(memory), || value_too_large(limit)).await?;
    let value = declared.decode(value)?;
    kind::check(declared.kind, &value)?;
    check_collection(declared.kind, declared.content_type.as_deref(), &value)?;

    let DeclaredKind { kind, content_type } = declared;
    let payload = if kind == Kind::Json { Payload::JsonValue } else { Payload::Opaque };
    let returns_record = PreferReturn::parse(ctx.headers()) == Some(PreferReturn::Representation);
    let ids = ctx.request_ids(&value, payload, returns_record)?;
    let put = Put {
        key: key.to_string(),
        value,
        kind,
        content_type,
        metadata,
        ttl,
        condition,
    };
    // Restart the deadline: the time of the upload does not count against it.
    let deadline = ctx.deadline()?;
    let app = &ctx.port.app;
    let result = match timestamp_ms {
        None => ids.submit(put, |put, request| app.put(&admission, put, request, deadline)).await?,
        timestamp_ms => {
            let put = Operation::Put(put).with_timestamp(timestamp_ms);
            let propose = |put, request| app.write_once(&admission, put, request, deadline);
            Box::pin(ids.submit(put, propose)).await?.map_err(refused)?
        }
    };
    ctx.port.app.wait_for_ack(ack, result.revision(), deadline).await?;
    drop(share);

    let mut response = write_response::build(ctx, &principal, &tenant.name, &key, &result, PreferReturn::Minimal, deadline).await?;
    response.headers_mut().insert(header::LOCATION, key::location(&tenant.name, &key));
    Ok(response)
}
