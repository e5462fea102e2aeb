//! `POST /auth/login`, `POST /auth/refresh` and `POST /auth/logout`.

use axum::{
    body::Body,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use kvfleet_api::Code;
use serde_json::json;

use super::{
    bodies,
    steps::{admit, options, read_body},
};
use crate::{
    app::{AccountVerb, SELF_ALIAS, TenantRef},
    auth::{SignedPair, unix_seconds},
    http::{request::context::RequestContext, response::body},
    ingress::caller::{self, Location},
    protocol::problem::Failure,
};

pub(super) async fn login(ctx: &mut RequestContext) -> Result<Response, Failure> {
    let mut options = options(ctx, ctx.query()?)?;
    let text = read_body(ctx, &mut options).await?;
    let login = bodies::login(&text)?;
    let port = &ctx.port;
    port.accounts.count_login(&login.tenant)?;
    // The body has been read and decoded, so the relay or another attempt gets a copy.
    ctx.head.headers.remove(header::CONTENT_ENCODING);
    ctx.body.replace(Body::from(text), &ctx.head.headers);
    ctx.named_tenant = Some(login.tenant.clone());
    let routing = ctx.routing();
    let tenant = match caller::locate(port, None, TenantRef::named(&login.tenant), routing, options.deadline).await? {
        Location::Here(tenant) => Some(tenant.permanent_id()),
        Location::Nowhere => None,
        Location::Shard(shard) => {
            ctx.forward = Some(port.relay.destination(shard, None));
            return Err(caller::other_shard());
        }
    };
    respond(
        &port
            .accounts
            .login(login, tenant, &port.auth.trust(), port.relay.shard(), options)
            .await?,
    )
}

pub(super) async fn refresh(ctx: &mut RequestContext) -> Result<Response, Failure> {
    if !ctx.headers().contains_key(header::AUTHORIZATION) {
        let detail = "send the refresh token as `Authorization: Bearer <token>`, and no body";
        return Err(Failure::new(Code::TokenMissing, detail));
    }
    let (call, ()) = admit(ctx, SELF_ALIAS, AccountVerb::Session, |_| Ok(())).await?;
    ctx.body.expect_empty().await?;
    respond(&ctx.port.accounts.refresh(&call, &ctx.port.auth.trust()).await?)
}

pub(super) async fn logout(ctx: &mut RequestContext) -> Result<Response, Failure> {
    let (call, ()) = admit(ctx, SELF_ALIAS, AccountVerb::Session, |_| Ok(())).await?;
    ctx.body.expect_empty().await?;
    ctx.port.accounts.logout(&call).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn respond(pair: &SignedPair) -> Result<Response, Failure> {
    body::json(&json!({
        "access_token": pair.access,
        "token_type": "Bearer",
        "expires_in": pair.access_expires_at.saturating_sub(unix_seconds()),
        "refresh_token": pair.refresh,
    }))
}
