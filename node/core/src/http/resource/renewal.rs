//! A second chance for a rate-limited `PATCH /keys/{key}` that only renews a record: it has a `ttl` and one revision condition.

use axum::{http::header, response::Response};
use kvfleet_api::{header as kv, record::Ack};

use super::write_response;
use crate::{
    app::Renewal,
    http::request::{condition, context::RequestContext, expiry, headers, key},
    protocol::problem::Failure,
    state::Ttl,
};

/// Executes the request within the allowance for renewals. Any other request fails with `refusal`.
pub(super) async fn renew(ctx: &mut RequestContext, tenant: &str, path_key: Option<&str>, refusal: Failure) -> Result<Response, Failure> {
    let Some((renewal, ack)) = parse(ctx, path_key) else {
        return Err(refusal);
    };
    let principal = ctx.principal()?;
    let deadline = ctx.deadline()?;
    let result = ctx.port.app.renew(&principal, tenant, renewal, deadline).await?;
    ctx.port.app.wait_for_ack(ack, result.revision(), deadline).await?;
    // The record is never returned, so that the allowance cannot serve reads.
    write_response::build_minimal(ctx, &result)
}

fn parse(ctx: &RequestContext, path_key: Option<&str>) -> Option<(Renewal, Ack)> {
    let mut query = ctx.query().ok()?;
    let key = key::parse(path_key, &mut query).ok()?;
    let Ttl::For(ttl_ms) = expiry::from_query(&mut query, || ctx.port.app.now_ms()).ok()? else {
        return None;
    };
    let ack = ctx.ack(&mut query).ok()?;
    query.finish().ok()?;
    headers::check(ctx.headers(), &[kv::IF_REVISION], &[header::IF_MATCH]).ok()?;
    let revision = condition::for_write(ctx.headers()).ok()?.revision()?;
    // With a media type, an empty body is a new value.
    let has_value = !ctx.body.is_empty() || ctx.headers().contains_key(header::CONTENT_TYPE);
    (!has_value).then_some((Renewal { key, revision, ttl_ms }, ack))
}
