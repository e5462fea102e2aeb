//! Admits an account request and reads its body.

use axum::http::Method;
use bytes::Bytes;
use kvfleet_api::{header as kv, record::Ack};

use crate::{
    app::{AccountCall, AccountOptions, AccountVerb},
    http::request::{context::RequestContext, headers, kind, query::Query, reject},
    protocol::{json, problem::Failure},
};

const MAX_BODY_BYTES: u64 = 16 << 10;

/// Parses the parameters and headers that all account requests share. `query` holds the parameters that the handler has not taken.
pub(super) fn options(ctx: &RequestContext, mut query: Query) -> Result<AccountOptions, Failure> {
    let is_read = matches!(ctx.head.method, Method::GET | Method::HEAD);
    let ack = if is_read { Ack::Quorum } else { ctx.ack(&mut query)? };
    query.finish()?;
    if ctx.headers().contains_key(kv::IDEMPOTENCY_KEY) {
        let detail = "account requests do not support it, because a stored response could hold a token; omit the header";
        return Err(reject::parameter("Idempotency-Key", detail));
    }
    headers::check(ctx.headers(), &[], &[])?;
    Ok(AccountOptions {
        trace_id: ctx.trace.id().to_owned(),
        ack,
        deadline: ctx.deadline()?,
    })
}

/// Authenticates and admits the request. `parse` takes the handler's own parameters from the query.
pub(super) async fn admit<T>(
    ctx: &mut RequestContext,
    tenant: &str,
    verb: AccountVerb<'_>,
    parse: impl FnOnce(&mut Query) -> Result<T, Failure>,
) -> Result<(AccountCall, T), Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let parameters = parse(&mut query)?;
    let options = options(ctx, query)?;
    Ok((ctx.port.app.admit_account(&principal, tenant, verb, options).await?, parameters))
}

/// Reads a JSON body as UTF-8, and restarts the deadline, which the upload does not count against.
pub(super) async fn read_body(ctx: &mut RequestContext, options: &mut AccountOptions) -> Result<Bytes, Failure> {
    kind::check_json(ctx.headers())?;
    let too_long = || json::invalid("", "may have at most 16 KiB").limit(MAX_BODY_BYTES);
    let body = ctx.body.read(MAX_BODY_BYTES, None, too_long).await?;
    options.deadline = ctx.deadline()?;
    json::to_utf8(body.value)
}
