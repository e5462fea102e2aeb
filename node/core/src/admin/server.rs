//! The admin port's server: performs the TLS handshake, then serves HTTP with the client's identity attached to every request.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use axum::{Extension, Router, body::Body};
use hyper::{
    body::Incoming,
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::graceful::{GracefulShutdown, Watcher},
    service::TowerToHyperService,
};
use kvfleet_identity::{Identity, IdentityError};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::{
    logging::LogSampler,
    net::{
        connections::{ConnectionLimiter, ConnectionSlot, StreamedBody, TrackedStream, watchdog},
        tls::TlsDirectory,
    },
};

/// Timeout for the TLS handshake and for each request head.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that in-flight requests get to finish after the port closes.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
enum ConnectionError {
    #[error("the TLS handshake failed: {0}")]
    Handshake(std::io::Error),
    #[error("the TLS handshake took longer than {} s", READ_TIMEOUT.as_secs())]
    HandshakeTimeout,
    #[error("the client sent no certificate")]
    NoCertificate,
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// State shared by all connections.
struct Server {
    tls: TlsDirectory,
    router: Router,
    log_sampler: LogSampler,
}

/// Serves the port until `stop` resolves, then waits briefly for in-flight requests. Connections count against `limiter` even before they
/// have presented a certificate.
pub async fn serve(
    listener: TcpListener,
    limiter: Arc<ConnectionLimiter>,
    tls: TlsDirectory,
    router: Router,
    stop: impl Future<Output = ()>,
) {
    let graceful = GracefulShutdown::new();
    let log_sampler = LogSampler::new();
    let server = Arc::new(Server { tls, router, log_sampler });
    tokio::pin!(stop);
    loop {
        let (stream, address, slot) = tokio::select! {
            accepted = limiter.accept(&listener) => accepted,
            () = &mut stop => break,
        };
        let id = slot.id();
        let server = Arc::clone(&server);
        let watcher = graceful.watcher();
        let task = tokio::spawn(async move { server.serve_connection(stream, address, slot, watcher).await });
        limiter.set_task(id, task.abort_handle());
    }
    drop(listener);
    if tokio::time::timeout(SHUTDOWN_GRACE, graceful.shutdown()).await.is_err() {
        tracing::debug!("admin requests were still in flight when the port closed");
    }
}

impl Server {
    async fn serve_connection(&self, stream: TcpStream, address: SocketAddr, slot: ConnectionSlot, watcher: Watcher) {
        let (stream, identity) = match handshake(stream, &slot, &self.tls).await {
            Ok(accepted) => accepted,
            Err(error) => {
                if let Some(left_out) = self.log_sampler.sample() {
                    tracing::warn!(%address, %error, left_out, "a connection to the admin port was refused");
                }
                return;
            }
        };
        let router = TowerToHyperService::new(self.router.clone().layer(Extension(identity)));
        let activity = Arc::clone(slot.activity());
        let service = service_fn(move |request: hyper::Request<Incoming>| {
            let activity = Arc::clone(&activity);
            let response = activity.begin_request().then(|| router.call(request));
            async move {
                let Some(response) = response else {
                    // The connection was shed while this request head arrived.
                    return std::future::pending().await;
                };
                // A copy may pause between chunks for minutes, and must not be shed as idle meanwhile.
                let track = |body| Body::new(StreamedBody::new(body, activity));
                response.await.map(|response| response.map(track))
            }
        });
        let serving = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(READ_TIMEOUT)
            .serve_connection(TokioIo::new(stream), service);
        let connection = watcher.watch(serving);
        tokio::select! {
            result = connection => {
                if let Err(error) = result {
                    tracing::debug!(%address, %error, "an admin connection ended");
                }
            }
            () = watchdog(slot.activity()) => tracing::debug!(%address, "closed an admin connection whose client stopped reading"),
        }
    }
}

async fn handshake(
    stream: TcpStream,
    slot: &ConnectionSlot,
    tls: &TlsDirectory,
) -> Result<(tokio_rustls::server::TlsStream<TrackedStream<TcpStream>>, Identity), ConnectionError> {
    // Requests are small and sequential. If this fails, they are only slower.
    let _ = stream.set_nodelay(true);
    let stream = TrackedStream::new(stream, Arc::clone(slot.activity()));
    let accept = TlsAcceptor::from(tls.admin_port()).accept(stream);
    let stream = tokio::time::timeout(READ_TIMEOUT, accept)
        .await
        .map_err(|_| ConnectionError::HandshakeTimeout)?
        .map_err(ConnectionError::Handshake)?;
    let (_, session) = stream.get_ref();
    let certificate = session
        .peer_certificates()
        .and_then(|chain| chain.first())
        .ok_or(ConnectionError::NoCertificate)?;
    let identity = Identity::of(certificate)?;
    Ok((stream, identity))
}
