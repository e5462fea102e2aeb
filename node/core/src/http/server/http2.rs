//! Serves an HTTP/2 connection with the limits that hold for HTTP/1.1. hyper has no timeouts for it, so each connection checks its streams
//! once per second.

mod request_body;
mod streams;

use std::{pin::pin, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{Request, header},
    response::Response,
};
use hyper::{
    body::{Body as _, Incoming},
    server::conn::http2::Builder,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Notify, watch},
    time::{Instant, MissedTickBehavior},
};

use self::streams::Streams;
use super::{
    head::{HEAD_TIMEOUT, MAX_HEAD_BYTES},
    refusal,
    shutdown::Shutdown,
};
use crate::net::connections::{ConnectionActivity, RefusalThrottle, WRITE_TIMEOUT};

const MAX_STREAMS: u32 = 100;
/// Limit on the request bodies that one connection has sent and the handlers have not read.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 20;
/// A part of the connection's window, so that one upload that waits for memory or for its rate limit does not block the others.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// A response body is not polled while its stream has this much unsent data.
const SEND_BUFFER_BYTES: usize = 64 << 10;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time after GOAWAY for requests that were already under way. A client that does not read an idle connection never acknowledges it.
const GOAWAY_GRACE: Duration = Duration::from_secs(2);

/// Serves `stream` until either side closes it.
pub(super) async fn serve<S, A, F>(
    stream: S,
    handler: A,
    mut stopped: watch::Receiver<Shutdown>,
    activity: Arc<ConnectionActivity>,
    throttle: RefusalThrottle,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    A: Fn(Request<Body>) -> F + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    let streams = Streams::new(Arc::clone(&activity));
    let reconnect = Arc::new(Notify::new());
    let throttle = Arc::new(throttle);
    // GOAWAY before the first response would leave a client that connects during the drain without service.
    let is_late = *stopped.borrow() >= Shutdown::Announced;
    let service = service_fn(|mut request: Request<Incoming>| {
        super::head::offer_connection(&mut request, &activity);
        let body_bytes = request.body().size_hint().lower();
        let started = streams.open().map(|stream| (stream, handler(request.map(request_body::wrap))));
        let reconnect = Arc::clone(&reconnect);
        let throttle = Arc::clone(&throttle);
        async move {
            // The connection was shed while this head arrived, and the request has not started.
            let Some((stream, responding)) = started else { return Err(Shed) };
            let mut response = responding.await;
            if let Some(delay) = refusal::delay_for(&throttle, response.status(), body_bytes) {
                stream.set_refused();
                Box::pin(refusal::hold(&mut response, delay)).await;
            }
            if response.headers_mut().remove(header::CONNECTION).is_some() || is_late {
                reconnect.notify_one();
            }
            Ok(response.map(|body| stream.track(body)))
        }
    });
    let mut connection = pin!(
        Builder::new(TokioExecutor::new())
            .max_concurrent_streams(MAX_STREAMS)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .max_header_list_size(u32::try_from(MAX_HEAD_BYTES).unwrap_or(u32::MAX))
            .serve_connection(TokioIo::new(stream), service)
    );
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut goaway_at: Option<Instant> = None;
    let goaway_stage = if is_late { Shutdown::Graceful } else { Shutdown::Announced };
    loop {
        let wants_goaway = tokio::select! {
            // Clients may disconnect at any time, so connection errors are not logged.
            _ = &mut connection => return,
            () = goaway_stage.reached(&mut stopped), if goaway_at.is_none() => true,
            () = reconnect.notified() => true,
            _ = ticks.tick() => {
                let idle = streams.idle_for();
                let stalled = streams.stalled_for();
                activity.set_stalled(stalled);
                // One stream cannot be reset from here, so a stalled one ends its connection.
                let is_finished = idle >= Some(GOAWAY_GRACE) || stalled >= Some(WRITE_TIMEOUT + GOAWAY_GRACE);
                if activity.is_write_timed_out() || (is_finished && goaway_at.is_some_and(|at| at.elapsed() >= GOAWAY_GRACE)) {
                    return;
                }
                idle >= Some(HEAD_TIMEOUT) || stalled >= Some(WRITE_TIMEOUT)
            }
        };
        if wants_goaway && goaway_at.is_none() {
            connection.as_mut().graceful_shutdown();
            goaway_at = Some(Instant::now());
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the connection was shed")]
struct Shed;

#[cfg(test)]
mod tests;
