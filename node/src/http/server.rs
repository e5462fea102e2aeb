//! The connections of a port that speaks plain HTTP. In: a listener, and what answers a request. Out: answers, until the server is closed. Absent: what
//! is answered, and who has to go when the port is full (`connections`).
//!
//! hyper itself, not `axum::serve`, because a slow or silent client must not hold a connection for as long as it likes, and because a member that is
//! going away tells its clients on every answer (`Connection: close`) some time before it closes the door.

mod head;
mod idle;
mod members;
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
pub(crate) use idle::looks;
use request_body::BodyState;
use socket::Socket;
use streamed::Streamed;

use crate::{
    http::relay::Forwarded,
    net::{
        connections::{Activity, Roster, Seat, Watched},
        tls::TlsDirectory,
    },
};

/// How long a request's head may take, and how long a connection may be idle: hyper has one clock for both. Above the 60 s that load
/// balancers usually keep an idle connection, so that they close it and not we, under a request that is on its way.
const HEAD: Duration = Duration::from_secs(75);

/// The limit at which hyper itself stops reading a head: far above the limits that the handler checks.
const HARD_HEAD_BYTES: usize = 128 << 10;

/// Time for which a server that shuts down still drains a refused body.
const DRAIN_AT_SHUTDOWN: Duration = Duration::from_secs(2);

/// A running server. Dropping it stops it at once.
pub struct Server {
    closing: Arc<AtomicBool>,
    stop: Arc<watch::Sender<Stop>>,
    accepting: tokio::task::JoinHandle<()>,
}

/// How connections end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    /// Not yet.
    No,
    /// When their requests are answered.
    Answered,
    /// At once.
    Now,
}

/// Ends a server's connections from a thread that may wait for nothing.
#[derive(Clone, Debug)]
pub struct Cut(Arc<watch::Sender<Stop>>);

impl Cut {
    /// Breaks every connection off: who waits for an answer learns at once that none will come.
    pub fn cut(&self) {
        self.0.send_replace(Stop::Now);
    }
}

/// Serves a listener from now on with what `answer` makes of each request; its connections sit in `roster`.
pub fn serve<A, F>(listener: TcpListener, roster: Arc<Roster>, answer: A) -> Server
where
    A: Fn(Request<Body>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    serve_with_members(listener, roster, None, answer)
}

/// The same; with `tls`, a connection that begins with a handshake is a member's, and its requests are [`Forwarded`].
pub fn serve_with_members<A, F>(listener: TcpListener, roster: Arc<Roster>, tls: Option<TlsDirectory>, answer: A) -> Server
where
    A: Fn(Request<Body>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    let closing = Arc::new(AtomicBool::new(false));
    let (stop, mut stopped) = watch::channel(Stop::No);
    let (stop, closes) = (Arc::new(stop), Arc::clone(&closing));
    let accepting = tokio::spawn(async move {
        loop {
            let (stream, _, seat) = tokio::select! {
                biased;
                _ = stopped.changed() => return,
                accepted = roster.accept(&listener) => accepted,
            };
            let number = seat.number();
            let task = tokio::spawn(connection(
                stream,
                tls.clone(),
                answer.clone(),
                Arc::clone(&closes),
                stopped.clone(),
                seat,
            ));
            roster.seated(number, task.abort_handle());
        }
    });
    Server { closing, stop, accepting }
}

impl Server {
    /// From now on every answer tells its client to connect again. New connections are still taken.
    pub fn close_connections(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// For an emergency.
    pub fn cutter(&self) -> Cut {
        Cut(Arc::clone(&self.stop))
    }

    /// Takes no more connections and no more requests; returns when those under way are answered.
    pub async fn close(self) {
        self.close_connections();
        // The accepting task has a receiver, and every connection has one.
        self.stop.send_replace(Stop::Answered);
        self.stop.closed().await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.accepting.abort();
        self.stop.send_if_modified(|stop| {
            let first = *stop == Stop::No;
            if first {
                *stop = Stop::Answered;
            }
            first
        });
    }
}

/// What the requests of a connection share.
struct Shared {
    activity: Arc<Activity>,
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
    fn of<B>(request: &Request<B>) -> Self {
        match request.version() {
            Version::HTTP_10 if head::asks_keep_alive(request.headers()) => Persistence::Http10KeepAlive,
            Version::HTTP_10 => Persistence::Http10,
            _ => Persistence::Http11,
        }
    }
}

impl Shared {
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

async fn connection<A, F>(
    stream: TcpStream,
    tls: Option<TlsDirectory>,
    answer: A,
    closing: Arc<AtomicBool>,
    mut stopped: watch::Receiver<Stop>,
    seat: Seat,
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
            is_member = members::begins_with_tls(&stream) => is_member.then_some(tls),
            () = tokio::time::sleep(HEAD) => return,
            () = until(&mut stopped, |stop| stop != Stop::No) => return,
        },
    };
    let stream = Watched::new(stream, Arc::clone(seat.activity()));
    let Some(tls) = tls else {
        // A forwarded request was checked by the member that received it.
        let checked = move |request: Request<Body>| match head::check(&request) {
            Ok(()) => Either::Left(answer(request)),
            Err(failure) => Either::Right(Box::pin(std::future::ready(head::refusal(failure)))),
        };
        return requests(stream, checked, closing, stopped, seat).await;
    };
    let forwarded = move |mut request: Request<Body>| {
        request.extensions_mut().insert(Forwarded);
        answer(request)
    };
    // Boxed: the connections of clients would carry the room for it.
    if let Some(stream) = Box::pin(members::accept(stream, &tls)).await {
        Box::pin(requests(stream, forwarded, closing, stopped, seat)).await;
    }
}

async fn requests<S, A, F>(stream: S, answer: A, closing: Arc<AtomicBool>, mut stopped: watch::Receiver<Stop>, seat: Seat)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    A: Fn(Request<Body>) -> F + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    let (activity, body) = (Arc::clone(seat.activity()), Arc::<BodyState>::default());
    let socket = Socket::new(stream, Arc::clone(&activity), Arc::clone(&body));
    let shared = Arc::new(Shared { activity, closing, body });
    let service = service_fn(move |request: Request<Incoming>| {
        let persistence = Persistence::of(&request);
        let answer = shared.activity.begin().then(|| answer(request.map(|body| shared.body.track(body))));
        let shared = Arc::clone(&shared);
        async move {
            let Some(answer) = answer else {
                // The connection was let go while this head came: its task is about to end, and nothing has begun.
                return std::future::pending().await;
            };
            let mut response = answer.await;
            shared.announce_close(persistence, &mut response);
            if response.body().size_hint().exact().is_none() {
                return Ok(response.map(|body| Body::new(Streamed::new(body, Arc::clone(&shared.activity)))));
            }
            shared.activity.answered();
            Ok::<_, Infallible>(response)
        }
    });
    let mut serving = http1::Builder::new()
        .timer(IdleTimer)
        .header_read_timeout(HEAD)
        .max_buf_size(HARD_HEAD_BYTES)
        .serve_connection(TokioIo::new(socket), service);
    // Clients break off connections at any moment; that is no news.
    tokio::select! {
        _ = &mut serving => {}
        () = looks(seat.activity()) => return,
        () = until(&mut stopped, |stop| stop != Stop::No) => {
            std::pin::Pin::new(&mut serving).graceful_shutdown();
            tokio::select! {
                _ = &mut serving => {}
                () = cut_off(&mut stopped) => return,
            }
        }
    }
    let closing = {
        let parts = serving.into_parts();
        Box::pin(parts.io.into_inner().close(parts.read_buf))
    };
    let shutdown = async {
        until(&mut stopped, |stop| stop != Stop::No).await;
        let _ = tokio::time::timeout(DRAIN_AT_SHUTDOWN, cut_off(&mut stopped)).await;
    };
    tokio::select! {
        biased;
        () = closing => {}
        () = shutdown => {}
    }
}

async fn cut_off(stopped: &mut watch::Receiver<Stop>) {
    if stopped.wait_for(|stop| *stop == Stop::Now).await.is_err() {
        std::future::pending().await
    }
}

/// Also when the server was dropped.
async fn until(stopped: &mut watch::Receiver<Stop>, reached: impl Fn(Stop) -> bool) {
    let _ = stopped.wait_for(|stop| reached(*stop)).await;
}
