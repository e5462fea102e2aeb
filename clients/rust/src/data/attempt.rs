//! One attempt of a request. It fails when it makes no progress for its timeout, so a large body may take longer in total.

use std::{
    convert::Infallible,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use hyper::body::{Frame, SizeHint};
use kvfleet_sync::locked::Locked;
use reqwest::{Body, Request, RequestBuilder, Response, StatusCode, header::HeaderMap};
use tokio::time::{Instant, timeout};

use super::{
    bearer::authorize,
    error::{Error, check_status},
    route::{Link, Pool, Route},
};

/// An upload reports its progress in pieces of this length.
const UPLOAD_PIECE: usize = 64 << 10;

/// A response whose body has not been read.
#[derive(Debug)]
pub(super) struct Incoming {
    response: Response,
    link: Link,
    /// The start of the wait for the next chunk. It outlives a cancelled call, so that a caller who polls briefly still detects silence.
    waiting_since: Option<Instant>,
}

/// Sends a request with `token`, unless that is empty, and waits for the head of the response.
pub(super) async fn start(route: &Arc<Route>, pool: Pool, mut request: Request, token: &str, limit: Duration) -> Result<Incoming, Error> {
    let (link, http) = route.direct(&mut request, pool).await;
    let progress = Arc::new(Locked::new(Instant::now()));
    if let Some(body) = request.body().and_then(Body::as_bytes).filter(|body| body.len() > UPLOAD_PIECE) {
        *request.body_mut() = Some(Body::wrap(Upload {
            rest: Bytes::copy_from_slice(body),
            progress: Arc::clone(&progress),
        }));
    }

    let request = RequestBuilder::from_parts(http, request);
    let mut sending = pin!(if token.is_empty() { request } else { authorize(request, token) }.send());
    let time_left = || limit.saturating_sub(progress.lock().elapsed());
    let response = loop {
        match timeout(time_left(), &mut sending).await {
            Ok(response) => break response.map_err(|error| link.failed(error.into()))?,
            Err(_) if time_left().is_zero() => return Err(link.failed(Error::TimedOut)),
            Err(_) => {}
        }
    };

    link.answered();
    Ok(Incoming {
        response,
        link,
        waiting_since: None,
    })
}

impl Incoming {
    pub(super) fn head(&self) -> &Response {
        &self.response
    }

    /// Reports an error that the body has revealed, and returns it.
    pub(super) fn failed(&self, error: Error) -> Error {
        self.link.failed(error)
    }

    /// Returns the next chunk of the body, or `None` at its end. Fails after `limit` of silence. Cancel safe.
    pub(super) async fn chunk(&mut self, limit: Duration) -> Result<Option<Bytes>, Error> {
        let waited = self.waiting_since.get_or_insert_with(Instant::now).elapsed();
        let chunk = timeout(limit.saturating_sub(waited), self.response.chunk()).await;
        self.waiting_since = None;
        let chunk = chunk.map_err(|_| self.failed(Error::TimedOut))?;
        chunk.map_err(|error| self.failed(error.into()))
    }

    /// Reads the whole body, and converts an error status into an error. Fails after `limit` of silence.
    pub(super) async fn finish(mut self, limit: Duration) -> Result<Response, Error> {
        let mut body = BytesMut::new();
        while let Some(chunk) = self.chunk(limit).await? {
            body.extend_from_slice(&chunk);
        }

        let headers = std::mem::take(self.response.headers_mut());
        let response = buffered(self.response.status(), headers, body.freeze());
        check_status(response).await.map_err(|error| self.failed(error))
    }

    /// Converts an error status into an error, and leaves the body of any other response unread.
    pub(super) async fn require_success(self, limit: Duration) -> Result<Self, Error> {
        if self.response.status().is_success() {
            return Ok(self);
        }
        Err(self.finish(limit).await.err().unwrap_or(Error::BrokenOff))
    }
}

fn buffered(status: StatusCode, headers: HeaderMap, body: Bytes) -> Response {
    let mut response = hyper::Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response.into()
}

/// A request body that notes when the connection last took a piece of it.
struct Upload {
    rest: Bytes,
    progress: Arc<Locked<Instant>>,
}

impl hyper::body::Body for Upload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        *self.progress.lock() = Instant::now();
        let length = self.rest.len().min(UPLOAD_PIECE);
        Poll::Ready((length > 0).then(|| Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}
