//! `POST`, `GET` and `DELETE /tokens`, and `DELETE /tokens/{id}`.

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kvfleet_api::{access::Permissions, account::Secret};
use serde::Serialize;

use super::{
    bodies,
    steps::{Page, admit, read_body},
};
use crate::{
    app::AccountVerb,
    http::{
        request::{context::RequestContext, query::Query, reject},
        response::body,
    },
    protocol::{problem::Failure, time},
    state::accounts::{Token, format_id, parse_id},
};

#[derive(Serialize)]
struct TokenJson {
    id: String,
    name: String,
    #[serde(flatten)]
    permissions: Permissions,
    created_at: String,
    created_by: String,
    expires_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<Secret>,
}

fn describe(token: Token, secret: Option<Secret>) -> TokenJson {
    TokenJson {
        id: format_id(token.id),
        name: token.name,
        permissions: (&token.permissions).into(),
        created_at: time::format(token.created_at_ms),
        created_by: token.created_by,
        expires_at: time::format(token.expires_at_ms),
        token: secret,
    }
}

pub(super) async fn create(ctx: &mut RequestContext, tenant: &str) -> Result<Response, Failure> {
    let (mut call, ()) = admit(ctx, tenant, AccountVerb::Manage, |_| Ok(())).await?;
    let request = bodies::token(&read_body(ctx, &mut call.options).await?)?;
    let port = &ctx.port;
    let (token, secret) = port
        .accounts
        .create_token(&call, &port.auth.trust(), port.relay.shard(), request)
        .await?;
    Ok((StatusCode::CREATED, body::json(&describe(token, Some(secret)))?).into_response())
}

pub(super) async fn list(ctx: &mut RequestContext, tenant: &str) -> Result<Response, Failure> {
    let (call, page) = admit(ctx, tenant, AccountVerb::Manage, |query| Page::parse(query, parse_id)).await?;
    let tokens = ctx.port.accounts.tokens(&call, page.after, page.read_limit()).await?;
    page.respond(tokens, |token| format_id(token.id), |token| describe(token, None))
}

pub(super) async fn revoke(ctx: &mut RequestContext, tenant: &str, id: &str) -> Result<Response, Failure> {
    let (call, ()) = admit(ctx, tenant, AccountVerb::Revoke, |_| Ok(())).await?;
    // A 204 for a name or a mistyped id would claim a revocation that has not happened.
    let id = parse_id(id).ok_or_else(|| reject::parameter("id", "must be the token's UUID, as GET /tokens lists it, not its name"))?;
    ctx.body.expect_empty().await?;
    ctx.port.accounts.revoke_token(&call, id).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn revoke_all(ctx: &mut RequestContext, tenant: &str) -> Result<Response, Failure> {
    let (call, all) = admit(ctx, tenant, AccountVerb::Revoke, |query: &mut Query| query.flag("all")).await?;
    if !all {
        return Err(reject::parameter(
            "all",
            "confirm the revocation of every token with all=true, or give one id in the path",
        ));
    }
    ctx.body.expect_empty().await?;
    ctx.port.accounts.revoke_all_tokens(&call).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
