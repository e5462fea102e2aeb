//! Tracks whether the body of a connection's current request was read to its end. If it was not, the connection cannot be reused,
//! so the rest of a rejected body is discarded before the response is sent, if that is cheap. Otherwise `socket` drains it afterwards.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{
    body::Body,
    http::{Request, StatusCode, header},
};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use tokio::{sync::oneshot, time::timeout};

use super::head;

/// Limit on the bytes that are discarded to keep a connection: the default limit on a value.
const MAX_DISCARD_BYTES: u64 = 1 << 20;
/// Time for which a rejection waits for the rest of its request body.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(500);

/// Per-connection state of the current request body.
#[derive(Debug, Default)]
pub(super) struct BodyState {
    is_unread: AtomicBool,
    is_abandoned: AtomicBool,
    is_rate_limited: AtomicBool,
}

impl BodyState {
    /// Wraps the body of a new request. Also returns a [`BodyReturn`], unless discarding the body could not keep the connection.
    pub(super) fn track(self: &Arc<Self>, request: Request<Incoming>) -> (Request<Body>, Option<BodyReturn>) {
        if request.body().is_end_stream() {
            return (request.map(|_| Body::empty()), None);
        }
        self.is_unread.store(true, Ordering::Release);
        // With `Expect: 100-continue`, reading the body would ask the client to send it.
        let can_discard = request.body().size_hint().lower() <= MAX_DISCARD_BYTES
            && !request.headers().contains_key(header::EXPECT)
            && !head::has_connection_option(request.headers(), "close");
        let (return_to, returned) = can_discard.then(oneshot::channel).unzip();
        let state = Some(Arc::clone(self));
        let request = request.map(|body| {
            Body::new(HandlerBody {
                body: Some(TrackedBody { body, state }),
                return_to,
            })
        });
        (request, returned.map(BodyReturn))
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

/// Receives the body if the handler drops it before its end.
pub(super) struct BodyReturn(oneshot::Receiver<TrackedBody>);

impl BodyReturn {
    /// Returns a future that discards the rest of the body, if the handler has dropped it and responded with the failure `status`. A body
    /// that is still unread after that is abandoned.
    pub(super) fn discard(mut self, status: StatusCode) -> Option<impl Future<Output = ()>> {
        // After 408 the client is known to be slow, and after 501 the framing may be unknown.
        if matches!(status.as_u16(), ..400 | 408 | 501) {
            return None;
        }
        let mut body = self.0.try_recv().ok()?;
        let discard = async move {
            let mut discarded = 0;
            while discarded <= MAX_DISCARD_BYTES
                && let Some(Ok(frame)) = body.frame().await
            {
                discarded += frame.data_ref().map_or(0, |data| data.len() as u64);
            }
        };
        Some(async {
            let _ = timeout(DISCARD_TIMEOUT, discard).await;
        })
    }
}

/// The body as the handler gets it. hyper stops reading a connection whose body is dropped, so this passes it to the [`BodyReturn`].
struct HandlerBody {
    /// `None` only while it is dropped.
    body: Option<TrackedBody>,
    return_to: Option<oneshot::Sender<TrackedBody>>,
}

impl hyper::body::Body for HandlerBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(context));
        if let Some(Err(_)) = frame {
            // A broken body would appear to end at the next read.
            self.return_to = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(TrackedBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(TrackedBody::size_hint).unwrap_or_default()
    }
}

impl Drop for HandlerBody {
    fn drop(&mut self) {
        if let Some((body, return_to)) = self.body.take().filter(|body| body.state.is_some()).zip(self.return_to.take()) {
            // If the response has started, the body is dropped here.
            let _ = return_to.send(body);
        }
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
