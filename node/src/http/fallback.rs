//! Fallback for requests that no local handler served: forwards them to the tenant's shard, or responds to another member's probe or
//! lookup. Otherwise the original failure stands. Successful local requests never get here.

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kvfleet_api::path;

use super::request::context::RequestContext;
use crate::{http::relay::ResponseKind, protocol::problem::Failure};

pub(super) async fn handle(ctx: &mut RequestContext, route: &str, failure: Failure) -> Result<Response, Failure> {
    let Some(destination) = ctx.forward.take() else {
        let (relay, app, deadline) = (&ctx.port.relay, &ctx.port.app, ctx.deadline());
        let Some(tenant) = relay.lookup_subject(&ctx.head) else {
            return relay.handle_probe(&ctx.head, || app.is_ready()).ok_or(failure);
        };
        let is_here = app.confirm_tenant(tenant, deadline?).await?;
        return Ok(if is_here { StatusCode::NO_CONTENT } else { StatusCode::NOT_FOUND }.into_response());
    };
    let kind = if route == path::CHANGES {
        ResponseKind::Feed
    } else {
        ResponseKind::Finite
    };
    let body = ctx.body.take_raw();
    ctx.port.relay.forward(destination, &ctx.head, body, kind).await
}
