//! Tracks whether the body of a connection's current request was read to its end. If it was not, the connection cannot be reused.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};

/// Per-connection state of the current request body.
#[derive(Debug, Default)]
pub(super) struct BodyState {
    is_unread: AtomicBool,
    is_abandoned: AtomicBool,
    is_rate_limited: AtomicBool,
}

impl BodyState {
    /// Wraps the body of a new request.
    pub(super) fn track(self: &Arc<Self>, body: Incoming) -> Body {
        if body.is_end_stream() {
            return Body::new(body);
        }
        self.is_unread.store(true, Ordering::Release);
        let state = Some(Arc::clone(self));
        Body::new(TrackedBody { body, state })
    }

    /// Tests whether a part of the body has not been read.
    pub(super) fn is_unread(&self) -> bool {
        self.is_unread.load(Ordering::Acquire)
    }

    /// Tests whether the body was dropped before its end, so that nobody will read the rest.
    pub(super) fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Acquire)
    }

    /// Records that the request was rejected with 429.
    pub(super) fn set_rate_limited(&self) {
        self.is_rate_limited.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_rate_limited(&self) -> bool {
        self.is_rate_limited.load(Ordering::Relaxed)
    }
}

struct TrackedBody {
    body: Incoming,
    /// None after the end of the body: the state then belongs to the next request.
    state: Option<Arc<BodyState>>,
}

impl hyper::body::Body for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let has_ended = match &frame {
            Some(Ok(frame)) => frame.is_trailers() || self.body.is_end_stream(),
            Some(Err(_)) => false,
            None => true,
        };
        if has_ended && let Some(state) = self.state.take() {
            state.is_unread.store(false, Ordering::Release);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        if let Some(state) = &self.state {
            state.is_abandoned.store(true, Ordering::Release);
        }
    }
}
