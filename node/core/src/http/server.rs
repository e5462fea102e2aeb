//! HTTP server: accepts connections, passes their requests to a handler, and shuts down gracefully. `connections` decides which
//! connection is shed when the port is full. This file serves HTTP/1; the data port also has `tls` and, over TLS, `http2`.
//!
//! It uses hyper directly instead of `axum::serve` for two reasons. A slow or silent client must not hold a connection indefinitely. And a
//! draining member sends `Connection: close` with every response for some time before it closes the listener.

mod head;
mod http2;
mod idle;
mod polling;
mod refusal;
mod request_body;
mod shutdown;
mod socket;
#[cfg(test)]
mod tests;

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::{
    body::Body,
    http::{HeaderValue, Request, StatusCode, Version, header},
    response::Response,
};
use futures::future::{BoxFuture, Either};
use hyper::{
    body::{Body as _, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::watch,
};

pub(super) use head::check_size;
use head::{HEAD_TIMEOUT, MAX_HEAD_BYTES};
use idle::IdleTimer;
use request_body::{BodyReturn, BodyState};
use shutdown::Shutdown;
use socket::Socket;

use crate::{
    ingress::{
        relay::Forwarded,
        tls::{self, Peer, PortTls, Preference},
    },
    net::connections::{
        Allowance, ConnectionActivity, ConnectionLimiter, ConnectionSlot, RefusalThrottle, StreamedBody, TrackedStream, watchdog,
    },
    protocol::problem::Failure,
};

/// Time for which a server that shuts down still drains a rejected body.
const SHUTDOWN_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A running server. Dropping it stops accepting and shuts its connections down, without waiting for them.
pub struct Server {
    closing: Arc<AtomicBool>,
    stop: watch::Sender<Shutdown>,
    accept_task: tokio::task::JoinHandle<()>,
}

/// Starts serving `listener` with a clone of `handler` for each connection. `limiter` bounds the connections.
pub fn serve<A, F>(listener: TcpListener, limiter: Arc<ConnectionLimiter>, handler: A) -> Server
where
    A: Fn(Request<Body>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    serve_with_tls(listener, limiter, None, handler)
}

/// Like `serve`. With `tls`, the port also accepts TLS: from clients as its mode allows, and from members, whose requests are [`Forwarded`].
pub fn serve_with_tls<A, F>(listener: TcpListener, limiter: Arc<ConnectionLimiter>, tls: Option<Arc<PortTls>>, handler: A) -> Server
where
    A: Fn(Request<Body>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    let closing = Arc::new(AtomicBool::new(false));
    let (stop, mut stopped) = watch::channel(Shutdown::None);
    let task_closing = Arc::clone(&closing);
    let accept_task = tokio::spawn(async move {
        loop {
            let (stream, _, slot) = tokio::select! {
                biased;
                () = Shutdown::Graceful.reached(&mut stopped) => return,
                accepted = limiter.accept(&listener) => accepted,
            };
            let id = slot.id();
            let task = tokio::spawn(serve_connection(
                stream,
                tls.clone(),
                handler.clone(),
                Arc::clone(&task_closing),
                stopped.clone(),
                slot,
            ));
            limiter.set_task(id, task.abort_handle());
        }
    });
    Server {
        closing,
        stop,
        accept_task,
    }
}

impl Server {
    /// Makes every further response tell its client to reconnect, and sends GOAWAY on HTTP/2. New connections are still accepted.
    pub fn close_connections(&self) {
        self.closing.store(true, Ordering::Relaxed);
        Shutdown::Announced.request(&self.stop);
    }

    /// Stops accepting connections and requests, and waits for the requests in flight.
    pub async fn close(self) {
        self.close_connections();
        // The accept task and every connection hold a receiver.
        Shutdown::Graceful.request(&self.stop);
        self.stop.closed().await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.accept_task.abort();
        Shutdown::Graceful.request(&self.stop);
    }
}

/// State shared by the requests of one connection.
struct ConnectionState {
    activity: Arc<ConnectionActivity>,
    closing: Arc<AtomicBool>,
    body: Arc<BodyState>,
    throttle: Option<RefusalThrottle>,
}

/// The other end of an HTTP/1 connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    Client,
    /// Relays the requests of many tenants, and delays their refusals itself.
    Member,
}

/// The HTTP version of a request, as far as it decides whether the connection can be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Persistence {
    Http11,
    Http10KeepAlive,
    Http10,
}

impl Persistence {
    fn for_request<B>(request: &Request<B>) -> Self {
        match request.version() {
            Version::HTTP_10 if head::has_connection_option(request.headers(), "keep-alive") => Persistence::Http10KeepAlive,
            Version::HTTP_10 => Persistence::Http10,
            _ => Persistence::Http11,
        }
    }
}

impl ConnectionState {
    /// Returns the steps that precede a rejection, if any: discarding the request body, and the delay. Boxed, because they are rare.
    fn before_response<'r>(&self, response: &'r mut Response, body: Option<BodyReturn>, body_bytes: u64) -> Option<BoxFuture<'r, ()>> {
        let status = response.status();
        let discard = body.and_then(|body| body.discard(status));
        let delay = self
            .throttle
            .as_ref()
            .and_then(|throttle| refusal::delay_for(throttle, status, body_bytes));
        if discard.is_none() && delay.is_none() {
            return None;
        }
        self.activity.refusal_waits();
        Some(Box::pin(async move {
            if let Some(discard) = discard {
                discard.await;
            }
            if let Some(delay) = delay {
                refusal::hold(response, delay).await;
            }
        }))
    }

    /// Adds `Connection: close` if the connection ends after this response. hyper adds it if the client has requested that.
    fn announce_close(&self, persistence: Persistence, response: &mut Response) {
        let is_persistent = match persistence {
            Persistence::Http11 => true,
            // Without a length, the end of the connection marks the end of the body.
            Persistence::Http10KeepAlive => {
                response.body().size_hint().exact().is_some() || response.headers().contains_key(header::CONTENT_LENGTH)
            }
            Persistence::Http10 => false,
        };
        if is_persistent && !self.body.is_unread() && !self.closing.load(Ordering::Relaxed) {
            return;
        }
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        if persistence != Persistence::Http11 {
            // hyper would otherwise append `keep-alive`.
            *response.version_mut() = Version::HTTP_10;
        }
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            self.body.set_rate_limited();
        }
    }
}

async fn serve_connection<A, F>(
    stream: TcpStream,
    tls: Option<Arc<PortTls>>,
    handler: A,
    closing: Arc<AtomicBool>,
    mut stopped: watch::Receiver<Shutdown>,
    slot: ConnectionSlot,
) where
    A: Fn(Request<Body>) -> F + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    // Responses are small and complete, so Nagle's algorithm would only delay them.
    if stream.set_nodelay(true).is_err() {
        return;
    }
    let is_tls = tls.is_some()
        && tokio::select! {
            biased;
            is_tls = tls::starts_with_tls(&stream) => is_tls,
            () = tokio::time::sleep(HEAD_TIMEOUT) => return,
            () = Shutdown::Graceful.reached(&mut stopped) => return,
        };
    let stream = TrackedStream::measured(stream, Arc::clone(slot.activity()));
    let plain = match tls {
        // Boxed, so that the TLS state does not enlarge the future of every plain connection.
        Some(tls) if is_tls => return Box::pin(serve_tls(stream, tls, handler, closing, stopped, slot)).await,
        tls => tls.map(|tls| Arc::clone(&tls.plain)),
    };
    let checked = move |request: Request<Body>| match (head::check(&request), &plain) {
        (Ok(()), Some(plain)) => plain.handle(request, &handler),
        (Ok(()), None) => Either::Left(handler(request)),
        (Err(failure), _) => Either::Right(reject(failure)),
    };
    serve_requests(stream, Caller::Client, checked, closing, stopped, slot).await;
}

async fn serve_tls<A, F>(
    stream: TrackedStream<TcpStream>,
    tls: Arc<PortTls>,
    handler: A,
    closing: Arc<AtomicBool>,
    mut stopped: watch::Receiver<Shutdown>,
    slot: ConnectionSlot,
) where
    A: Fn(Request<Body>) -> F + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    // A draining member ends each connection after one request, which more clients handle on HTTP/1.1.
    let preference = if closing.load(Ordering::Relaxed) {
        Preference::Http1
    } else {
        Preference::Http2
    };
    let accepted = tokio::select! {
        accepted = tls.accept(stream, preference) => accepted,
        () = Shutdown::Graceful.reached(&mut stopped) => return,
    };
    let (stream, caller) = match accepted {
        None => return,
        Some((stream, Peer::Http2Client(_permit))) => {
            let throttle = slot.throttle(Allowance::MULTIPLEXED);
            return http2::serve(stream, handler, stopped, Arc::clone(slot.activity()), throttle).await;
        }
        Some((stream, Peer::Http1Client)) => (stream, Caller::Client),
        Some((stream, Peer::Member)) => (stream, Caller::Member),
    };
    let checked = move |mut request: Request<Body>| {
        if caller == Caller::Member {
            // The member that received the request has checked its head.
            request.extensions_mut().insert(Forwarded);
        } else if let Err(failure) = head::check(&request) {
            return Either::Right(reject(failure));
        }
        Either::Left(handler(request))
    };
    serve_requests(stream, caller, checked, closing, stopped, slot).await;
}

fn reject(failure: Failure) -> BoxFuture<'static, Response> {
    Box::pin(std::future::ready(head::error_response(failure)))
}

async fn serve_requests<S, A, F>(
    stream: S,
    caller: Caller,
    handler: A,
    closing: Arc<AtomicBool>,
    mut stopped: watch::Receiver<Shutdown>,
    slot: ConnectionSlot,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    A: Fn(Request<Body>) -> F + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    let activity = Arc::clone(slot.activity());
    let body = Arc::<BodyState>::default();
    let socket = Socket::new(stream, Arc::clone(&activity), Arc::clone(&body));
    let throttle = (caller == Caller::Client).then(|| slot.throttle(Allowance::SEQUENTIAL));
    let shared = Arc::new(ConnectionState {
        activity,
        closing,
        body,
        throttle,
    });
    let service = service_fn(move |request: Request<Incoming>| {
        let persistence = Persistence::for_request(&request);
        let body_bytes = request.body().size_hint().lower();
        let (mut request, body) = shared.body.track(request);
        if caller == Caller::Client {
            head::offer_connection(&mut request, &shared.activity);
        }
        let body = body.filter(|_| persistence != Persistence::Http10);
        let responding = shared.activity.begin_request().then(|| handler(request));
        let shared = Arc::clone(&shared);
        async move {
            let Some(responding) = responding else {
                // The connection was shed while this head arrived. Its task is about to end, and the request has not started.
                return std::future::pending().await;
            };
            let mut response = responding.await;
            if let Some(steps) = shared.before_response(&mut response, body, body_bytes) {
                steps.await;
            }
            shared.announce_close(persistence, &mut response);
            if response.body().size_hint().exact().is_none() {
                return Ok(response.map(|body| Body::new(StreamedBody::new(body, Arc::clone(&shared.activity)))));
            }
            shared.activity.response_ready();
            Ok::<_, Infallible>(response)
        }
    });
    let mut conn = http1::Builder::new()
        .timer(IdleTimer)
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(socket), service);
    let interrupted = Box::pin(async {
        tokio::select! {
            () = watchdog(slot.activity()) => false,
            () = Shutdown::Graceful.reached(&mut stopped) => true,
        }
    });
    // Clients may disconnect at any time, so connection errors are not logged.
    tokio::select! {
        _ = polling::repolling(&mut conn) => {}
        is_graceful = polling::when_woken(interrupted) => {
            if !is_graceful {
                return;
            }
            std::pin::Pin::new(&mut conn).graceful_shutdown();
            let _ = (&mut conn).await;
        }
    }
    let closing = {
        let parts = conn.into_parts();
        Box::pin(parts.io.into_inner().close(parts.read_buf))
    };
    let shutdown = async {
        Shutdown::Graceful.reached(&mut stopped).await;
        tokio::time::sleep(SHUTDOWN_DRAIN_TIMEOUT).await;
    };
    tokio::select! {
        biased;
        () = closing => {}
        () = shutdown => {}
    }
}
