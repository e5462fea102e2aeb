//! The connections of a port that speaks plain HTTP. In: a listener, and what answers a request. Out: answers, until the server is closed. Absent: what
//! is answered, and who has to go when the port is full (`connections`).
//!
//! hyper itself, not `axum::serve`, because a slow or silent client must not hold a connection for as long as it likes, and because a member that is
//! going away tells its clients on every answer (`Connection: close`) some time before it closes the door.

mod head;
mod idle;
mod member_tls;
mod request_body;
mod socket;
mod streamed;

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
use futures::future::Either;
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
use idle::IdleTimer;
pub(crate) use idle::watchdog;
use request_body::BodyState;
use socket::Socket;
use streamed::StreamedBody;

use crate::{
    http::relay::Forwarded,
    net::{
        connections::{ConnectionActivity, ConnectionLimiter, ConnectionSlot, TrackedStream},
        tls::TlsDirectory,
    },
};

/// How long a request's head may take, and how long a connection may be idle: hyper has one clock for both. Above the 60 s that load
/// balancers usually keep an idle connection, so that they close it and not we, under a request that is on its way.
const HEAD_TIMEOUT: Duration = Duration::from_secs(75);

/// The limit at which hyper itself stops reading a head: far above the limits that the handler checks.
const MAX_HEAD_BYTES: usize = 128 << 10;

/// Time for which a server that shuts down still drains a refused body.
const SHUTDOWN_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A running server. Dropping it stops it at once.
pub struct Server {
    closing: Arc<AtomicBool>,
    stop: Arc<watch::Sender<Shutdown>>,
    accept_task: tokio::task::JoinHandle<()>,
}

/// How connections end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    /// Not yet.
    None,
    /// When their requests are answered.
    Graceful,
    /// At once.
    Immediate,
}

/// Ends a server's connections from a thread that may wait for nothing.
#[derive(Clone, Debug)]
pub struct ServerAborter(Arc<watch::Sender<Shutdown>>);

impl ServerAborter {
    /// Breaks every connection off: who waits for an answer learns at once that none will come.
    pub fn abort(&self) {
        self.0.send_replace(Shutdown::Immediate);
    }
}

/// Serves a listener from now on with what `answer` makes of each request; its connections sit in `roster`.
pub fn serve<A, F>(listener: TcpListener, limiter: Arc<ConnectionLimiter>, handler: A) -> Server
where
    A: Fn(Request<Body>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    serve_with_members(listener, limiter, None, handler)
}

/// The same; with `tls`, a connection that begins with a handshake is a member's, and its requests are [`Forwarded`].
pub fn serve_with_members<A, F>(listener: TcpListener, limiter: Arc<ConnectionLimiter>, tls: Option<TlsDirectory>, handler: A) -> Server
where
    A: Fn(Request<Body>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    let closing = Arc::new(AtomicBool::new(false));
    let (stop, mut stopped) = watch::channel(Shutdown::None);
    let (stop, task_closing) = (Arc::new(stop), Arc::clone(&closing));
    let accept_task = tokio::spawn(async move {
        loop {
            let (stream, _, slot) = tokio::select! {
                biased;
                _ = stopped.changed() => return,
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
    /// From now on every answer tells its client to connect again. New connections are still taken.
    pub fn close_connections(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// For an emergency.
    pub fn aborter(&self) -> ServerAborter {
        ServerAborter(Arc::clone(&self.stop))
    }

    /// Takes no more connections and no more requests; returns when those under way are answered.
    pub async fn close(self) {
        self.close_connections();
        // The accepting task has a receiver, and every connection has one.
        self.stop.send_replace(Shutdown::Graceful);
        self.stop.closed().await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.accept_task.abort();
        self.stop.send_if_modified(|stop| {
            let was_running = *stop == Shutdown::None;
            if was_running {
                *stop = Shutdown::Graceful;
            }
            was_running
        });
    }
}

/// What the requests of a connection share.
struct ConnectionState {
    activity: Arc<ConnectionActivity>,
    closing: Arc<AtomicBool>,
    body: Arc<BodyState>,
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
            Version::HTTP_10 if head::requests_keep_alive(request.headers()) => Persistence::Http10KeepAlive,
            Version::HTTP_10 => Persistence::Http10,
            _ => Persistence::Http11,
        }
    }
}

impl ConnectionState {
    /// Adds `Connection: close` if the connection ends after this response. hyper adds it if the client has asked for that.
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
    tls: Option<TlsDirectory>,
    handler: A,
    closing: Arc<AtomicBool>,
    mut stopped: watch::Receiver<Shutdown>,
    slot: ConnectionSlot,
) where
    A: Fn(Request<Body>) -> F + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    // Answers are small and whole: waiting for more to send would only delay them.
    if stream.set_nodelay(true).is_err() {
        return;
    }
    let tls = match tls {
        None => None,
        Some(tls) => tokio::select! {
            biased;
            is_member = member_tls::starts_with_tls(&stream) => is_member.then_some(tls),
            () = tokio::time::sleep(HEAD_TIMEOUT) => return,
            () = wait_until(&mut stopped, |stop| stop != Shutdown::None) => return,
        },
    };
    let stream = TrackedStream::new(stream, Arc::clone(slot.activity()));
    let Some(tls) = tls else {
        // A forwarded request was checked by the member that received it.
        let checked = move |request: Request<Body>| match head::check(&request) {
            Ok(()) => Either::Left(handler(request)),
            Err(failure) => Either::Right(Box::pin(std::future::ready(head::error_response(failure)))),
        };
        return serve_requests(stream, checked, closing, stopped, slot).await;
    };
    let forwarded = move |mut request: Request<Body>| {
        request.extensions_mut().insert(Forwarded);
        handler(request)
    };
    // Boxed: the connections of clients would carry the room for it.
    if let Some(stream) = Box::pin(member_tls::accept(stream, &tls)).await {
        Box::pin(serve_requests(stream, forwarded, closing, stopped, slot)).await;
    }
}

async fn serve_requests<S, A, F>(
    stream: S,
    handler: A,
    closing: Arc<AtomicBool>,
    mut stopped: watch::Receiver<Shutdown>,
    slot: ConnectionSlot,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    A: Fn(Request<Body>) -> F + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    let (activity, body) = (Arc::clone(slot.activity()), Arc::<BodyState>::default());
    let socket = Socket::new(stream, Arc::clone(&activity), Arc::clone(&body));
    let shared = Arc::new(ConnectionState { activity, closing, body });
    let service = service_fn(move |request: Request<Incoming>| {
        let persistence = Persistence::for_request(&request);
        let handler = shared
            .activity
            .begin_request()
            .then(|| handler(request.map(|body| shared.body.track(body))));
        let shared = Arc::clone(&shared);
        async move {
            let Some(handler) = handler else {
                // The connection was let go while this head came: its task is about to end, and nothing has begun.
                return std::future::pending().await;
            };
            let mut response = handler.await;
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
    // Clients break off connections at any moment; that is no news.
    tokio::select! {
        _ = &mut conn => {}
        () = watchdog(slot.activity()) => return,
        () = wait_until(&mut stopped, |stop| stop != Shutdown::None) => {
            std::pin::Pin::new(&mut conn).graceful_shutdown();
            tokio::select! {
                _ = &mut conn => {}
                () = wait_aborted(&mut stopped) => return,
            }
        }
    }
    let closing = {
        let parts = conn.into_parts();
        Box::pin(parts.io.into_inner().close(parts.read_buf))
    };
    let shutdown = async {
        wait_until(&mut stopped, |stop| stop != Shutdown::None).await;
        let _ = tokio::time::timeout(SHUTDOWN_DRAIN_TIMEOUT, wait_aborted(&mut stopped)).await;
    };
    tokio::select! {
        biased;
        () = closing => {}
        () = shutdown => {}
    }
}

async fn wait_aborted(stopped: &mut watch::Receiver<Shutdown>) {
    if stopped.wait_for(|stop| *stop == Shutdown::Immediate).await.is_err() {
        std::future::pending().await
    }
}

/// Also when the server was dropped.
async fn wait_until(stopped: &mut watch::Receiver<Shutdown>, predicate: impl Fn(Shutdown) -> bool) {
    let _ = stopped.wait_for(|stop| predicate(*stop)).await;
}
