//! Fallback for requests that no local handler served: forwards them to the tenant's shard, or responds to another member's probe.
//! Otherwise the original failure stands. Successful local requests never get here.

use axum::response::Response;
use kvfleet_api::path;

use super::request::context::RequestContext;
use crate::{http::relay::ResponseKind, protocol::problem::Failure};

pub(super) async fn handle(ctx: &mut RequestContext, route: &str, failure: Failure) -> Result<Response, Failure> {
    let Some(claims) = ctx.forward_claims.take() else {
        return ctx.port.relay.handle_probe(&ctx.head, || ctx.port.app.is_ready()).ok_or(failure);
    };
    let kind = if route == path::CHANGES {
        ResponseKind::Feed
    } else {
        ResponseKind::Finite
    };
    let body = ctx.body.take_raw();
    ctx.port.relay.forward(&claims, &ctx.head, body, kind).await
}
