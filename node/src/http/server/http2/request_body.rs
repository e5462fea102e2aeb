//! Detects an HTTP/2 request body that was cut off.
//!
//! hyper reports a stream that the client resets with `NO_ERROR` as a body that has ended. A part of a value would then be stored as the
//! whole.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{BoxError, body::Body};
use bytes::Bytes;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};

/// Returns a body that fails unless the client ends it with `END_STREAM`.
pub(super) fn wrap(body: Incoming) -> Body {
    if body.is_end_stream() {
        Body::empty()
    } else {
        Body::new(CheckedBody(body))
    }
}

struct CheckedBody(Incoming);

impl hyper::body::Body for CheckedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Poll::Ready(match ready!(Pin::new(&mut self.0).poll_frame(context)) {
            None if !self.0.is_end_stream() => Some(Err(io::Error::from(io::ErrorKind::UnexpectedEof).into())),
            frame => frame.map(|frame| frame.map_err(BoxError::from)),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
