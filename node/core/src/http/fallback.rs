//! Handles the requests that no local handler has served: those for another shard, those that a move has overtaken, and the probes and
//! lookups of other members. Successful local requests never get here.

use axum::response::Response;
use kvfleet_api::{Code, error::Outcome, path};
use tokio::time::Instant;

use super::request::context::RequestContext;
use crate::{
    app::is_moving,
    ingress::relay::{Destination, ResponseKind, Routing, lookup_response},
    protocol::problem::Failure,
};

pub(super) enum Fallback {
    Respond(Response),
    /// The request has had no effect, and should be routed again. Otherwise the failure stands.
    Retry(Routing, Failure),
}

/// Decides what follows the `failure` of a request that arrived at `start`.
pub(super) async fn run(ctx: &mut RequestContext, route: &str, failure: Failure, start: Instant) -> Result<Fallback, Failure> {
    if let Some(destination) = ctx.forward.take() {
        return forward(ctx, route, destination, start).await;
    }
    let relay = &ctx.port.relay;
    let app = &ctx.port.app;
    let deadline = ctx.deadline();
    if is_moving(&failure.0) {
        let deadline = start + deadline?.duration_since(Instant::now());
        // This member may not have applied the step of the move for which the leader has refused a write.
        let is_current = Instant::now() < deadline && app.read_barrier(deadline).await.is_ok();
        return if is_current {
            Ok(Fallback::Retry(Routing::Fresh, failure))
        } else {
            Err(failure)
        };
    }
    Ok(Fallback::Respond(match relay.lookup_subject(&ctx.head) {
        Some(tenant) => lookup_response(app.confirm_presence(tenant, relay.shard(), deadline?).await?),
        None => relay.handle_probe(&ctx.head, || app.is_ready()).ok_or(failure)?,
    }))
}

async fn forward(ctx: &mut RequestContext, route: &str, destination: Destination, start: Instant) -> Result<Fallback, Failure> {
    let kind = if route == path::CHANGES {
        ResponseKind::Feed
    } else {
        ResponseKind::Finite
    };
    match ctx.port.relay.forward(destination, &ctx.head, ctx.body.raw(), kind).await {
        Ok(mut response) => {
            if ctx.forwarded().is_none() {
                ctx.port.relay.learn_route(ctx.tenant_ref(), &mut response, start);
            }
            Ok(Fallback::Respond(response))
        }
        // The tenant may have left the silent shard.
        Err(failure)
            if ctx.routing() == Routing::Cached && (failure.0.code, failure.0.outcome) == (Code::NoLeader, Some(Outcome::NotApplied)) =>
        {
            Ok(Fallback::Retry(Routing::Avoiding(destination.shard), failure))
        }
        Err(failure) => Err(failure),
    }
}
