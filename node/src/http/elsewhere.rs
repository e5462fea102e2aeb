//! A request that no handler of this member has answered. In: the call, and why not. Out: the answer of the tenant's shard, or to a member's
//! greeting; else the failure. A request for a tenant of this shard that succeeds never comes here.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use axum::{body::Body, http::HeaderMap, response::Response};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use kvfleet_api::{Code, path};

use super::request::{body::Upload, call::Call};
use crate::{problem::Failure, relay::Lasts};

pub(super) async fn answer(call: &mut Call, route: &str, failure: Failure) -> Result<Response, Failure> {
    let Some(claims) = call.elsewhere.take() else {
        return call.port.relay.greet(&call.head, || call.port.app.is_ready()).ok_or(failure);
    };
    let lasts = if route == path::CHANGES {
        Lasts::UntilClosed
    } else {
        Lasts::UntilAnswered
    };
    let body = Body::new(Lingering(call.upload.unread()));
    call.port.relay.forward(&claims, &call.head, body, lasts).await
}

/// A body that is read for a moment after it was refused, so that the client learns why ([`Upload::leave`]).
struct Lingering(Body);

impl hyper::body::Body for Lingering {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = std::task::ready!(Pin::new(&mut self.0).poll_frame(context));
        if frame.is_none() {
            self.0 = Body::empty();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

impl Drop for Lingering {
    fn drop(&mut self) {
        // There is no runtime while the process ends.
        if tokio::runtime::Handle::try_current().is_ok() {
            Upload::new(std::mem::take(&mut self.0), &HeaderMap::new()).leave(Code::InvalidBody);
        }
    }
}
