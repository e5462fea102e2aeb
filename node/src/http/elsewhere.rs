//! A request that no handler of this member has answered. In: the call, and why not. Out: the answer of the tenant's shard, or to a member's
//! greeting; else the failure. A request for a tenant of this shard that succeeds never comes here.

use axum::response::Response;
use kvfleet_api::path;

use super::request::call::Call;
use crate::{http::relay::Lasts, protocol::problem::Failure};

pub(super) async fn answer(call: &mut Call, route: &str, failure: Failure) -> Result<Response, Failure> {
    let Some(claims) = call.elsewhere.take() else {
        return call.port.relay.greet(&call.head, || call.port.app.is_ready()).ok_or(failure);
    };
    let lasts = if route == path::CHANGES {
        Lasts::UntilClosed
    } else {
        Lasts::UntilAnswered
    };
    let body = call.upload.unread();
    call.port.relay.forward(&claims, &call.head, body, lasts).await
}
