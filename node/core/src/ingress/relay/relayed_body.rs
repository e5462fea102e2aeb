//! Streams another shard's response to the client, with backpressure. If the upstream response is aborted, so is this one: a truncated
//! export never appears complete.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use axum::{body::Body, http::header, response::Response};
use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use hyper::body::{Body as _, Frame, Incoming};

use super::{connection::Connection, link::Link};
use crate::limits::fair_share::Share;

/// Has no size hint, even if `Content-Length` is set: the server assumes that a body with an exact size is entirely in memory.
pub(super) struct RelayedBody {
    body: Incoming,
    link: Arc<Link>,
    connection: Option<Connection>,
    is_complete: bool,
    /// Whether the body is uncompressed, so that line boundaries are visible, and whether the last line is complete.
    has_lines: bool,
    at_line_boundary: bool,
    /// `None` once it has resolved.
    stop: Option<BoxFuture<'static, StopReason>>,
    _slot: Share,
}

enum StopReason {
    /// This member is shutting down, and the response is a feed.
    Closed,
    Lost,
}

impl RelayedBody {
    pub(super) fn wrap_response(
        response: Response<Incoming>,
        link: Arc<Link>,
        connection: Connection,
        slot: Share,
        closed: impl Future<Output = ()> + Send + 'static,
    ) -> Response {
        let (mut head, body) = response.into_parts();
        let is_stream = head.headers.remove(header::TRANSFER_ENCODING).is_some();
        // The header applies to the upstream connection. This member's server manages the client's connection.
        head.headers.remove(header::CONNECTION);
        let lost = link.lost();
        let stop = async move {
            tokio::select! {
                () = closed, if is_stream => StopReason::Closed,
                () = lost => StopReason::Lost,
            }
        };
        let relayed = RelayedBody {
            body,
            link,
            connection: Some(connection),
            is_complete: false,
            has_lines: !head.headers.contains_key(header::CONTENT_ENCODING),
            at_line_boundary: true,
            stop: Some(stop.boxed()),
            _slot: slot,
        };
        Response::from_parts(head, Body::new(relayed))
    }
}

impl hyper::body::Body for RelayedBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Some(stop) = &mut self.stop else { return Poll::Ready(None) };
        if let Poll::Ready(stop) = stop.poll_unpin(context) {
            self.stop = None;
            return Poll::Ready(match stop {
                StopReason::Closed if self.has_lines && self.at_line_boundary => None,
                StopReason::Closed | StopReason::Lost => Some(Err(io::ErrorKind::ConnectionAborted.into())),
            });
        }
        let frame = std::task::ready!(Pin::new(&mut self.body).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => self.at_line_boundary = frame.data_ref().is_some_and(|data| data.ends_with(b"\n")),
            Some(Err(_)) => self.connection = None,
            None => self.is_complete = true,
        }
        Poll::Ready(frame.map(|frame| frame.map_err(io::Error::other)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

impl Drop for RelayedBody {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take()
            && (self.is_complete || self.body.is_end_stream())
        {
            self.link.release(connection);
        }
    }
}
