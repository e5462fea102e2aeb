//! Handles an HTTP/2 request body that ends early on either side.
//!
//! hyper reports a stream that the client resets with `NO_ERROR` as a body that has ended, so a part of a value would be stored as the
//! whole. And it resets a stream whose body is dropped, upon which some clients, such as curl 7, discard the response that says why.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{BoxError, body::Body};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use tokio::{
    runtime::Handle,
    time::{Instant, sleep_until, timeout},
};

use crate::http::server::socket::{DRAIN_IDLE_TIMEOUT, DRAIN_TIMEOUT, MAX_DRAIN_BYTES, RATE_LIMITED_MS_PER_MIB};

/// Returns a body that fails unless the client ends it with `END_STREAM`, and whose unread part is discarded when it is dropped.
pub(super) fn wrap(body: Incoming) -> Body {
    if body.is_end_stream() {
        Body::empty()
    } else {
        Body::new(CheckedBody(Some(body)))
    }
}

/// Holds `None` only while it is dropped.
struct CheckedBody(Option<Incoming>);

impl hyper::body::Body for CheckedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Some(body) = &mut self.0 else { return Poll::Ready(None) };
        Poll::Ready(match ready!(Pin::new(body).poll_frame(context)) {
            None if !self.is_end_stream() => Some(Err(io::Error::from(io::ErrorKind::UnexpectedEof).into())),
            frame => frame.map(|frame| frame.map_err(BoxError::from)),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map(Incoming::size_hint).unwrap_or_default()
    }
}

impl Drop for CheckedBody {
    fn drop(&mut self) {
        if let Some(body) = self.0.take().filter(|body| !body.is_end_stream())
            && let Ok(runtime) = Handle::try_current()
        {
            // The stream stays open meanwhile, so the limit on streams bounds these tasks.
            runtime.spawn(timeout(DRAIN_TIMEOUT, discard(body)));
        }
    }
}

/// Discards a body at the rate of a request that was rejected with 429, because the status is not known here.
async fn discard(mut body: Incoming) {
    let start = Instant::now();
    let mut discarded = 0;
    while discarded < MAX_DRAIN_BYTES
        && let Ok(Some(Ok(frame))) = timeout(DRAIN_IDLE_TIMEOUT, body.frame()).await
    {
        let mebibytes = discarded >> 20;
        discarded += frame.data_ref().map_or(0, |data| data.len() as u64);
        if discarded >> 20 > mebibytes {
            sleep_until(start + Duration::from_millis((discarded >> 20) * RATE_LIMITED_MS_PER_MIB)).await;
        }
    }
}
