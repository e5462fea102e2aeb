//! The connections to the members of one cluster: one for each is kept open between calls.
//!
//! In: a request and an address. Out: the whole answer. An idle connection is a bare TLS stream, without the buffers, channel and task that
//! a general HTTP client keeps for it: those take some 40 KiB, and an operator holds hundreds. Absent: retries, and any background work.

use std::{
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Waker},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, Response, client::conn::http1, header::CONNECTION};
use hyper_util::rt::TokioIo;
use kvfleet_api::path;
use rustls::ClientConfig;
use tokio::{
    io::{AsyncRead, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A member closes a connection that is idle for 10 s: a call sent at that moment would fail.
const IDLE_TIMEOUT: Duration = Duration::from_secs(9);
/// Answers are held whole, many at once: a forged member must not exhaust the caller's memory.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// The list of 10,000 tenants has 6 MB.
const MAX_TENANT_LIST_BYTES: usize = 16 << 20;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type Stream = Box<TlsStream<TcpStream>>;

#[derive(Debug)]
pub(super) struct ConnectionPool {
    tls: Arc<ClientConfig>,
    idle: Mutex<Vec<IdleConnection>>,
}

#[derive(Debug)]
struct IdleConnection {
    address: SocketAddr,
    stream: Stream,
    since: Instant,
}

impl ConnectionPool {
    pub(super) fn new(tls: ClientConfig) -> Self {
        ConnectionPool {
            tls: Arc::new(tls),
            idle: Mutex::default(),
        }
    }

    /// A call that fails, times out or is dropped closes its connection, so no later call reads its answer.
    pub(super) async fn send(
        &self,
        address: SocketAddr,
        request: Request<Full<Bytes>>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, BoxError> {
        tokio::select! {
            // A process that wakes from a freeze must not go on sending.
            biased;
            () = tokio::time::sleep(timeout) => Err("the call timed out".into()),
            response = Box::pin(self.exchange(address, request)) => response,
        }
    }

    async fn exchange(&self, address: SocketAddr, request: Request<Full<Bytes>>) -> Result<Response<Bytes>, BoxError> {
        let mut stream = match self.take_idle(address) {
            Some(stream) => stream,
            None => tokio::time::timeout(CONNECT_TIMEOUT, self.connect(address))
                .await
                .map_err(|_| "connecting timed out")??,
        };
        let is_read = request.method().is_safe();
        let max_bytes = match request.uri().path() {
            path::admin::TENANTS => MAX_TENANT_LIST_BYTES,
            _ => MAX_RESPONSE_BYTES,
        };
        let (mut sender, connection) = http1::handshake(TokioIo::new(&mut stream)).await?;
        let response = async {
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, max_bytes).collect().await?;
            Ok::<_, BoxError>(Response::from_parts(head, body.to_bytes()))
        };
        let driver = async {
            // Its end reaches the answer, which may be complete all the same.
            let _ = connection.await;
            std::future::pending().await
        };
        let response = tokio::select! {
            response = response => response?,
            never = driver => never,
        };
        // A write may be refused before its body was read.
        if (is_read || response.status().is_success()) && !response.headers().contains_key(CONNECTION) {
            let mut idle = self.idle();
            idle.retain(|idle| idle.address != address);
            idle.push(IdleConnection {
                address,
                stream,
                since: Instant::now(),
            });
        }
        Ok(response)
    }

    async fn connect(&self, address: SocketAddr) -> std::io::Result<Stream> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let stream = TlsConnector::from(self.tls.clone()).connect(address.ip().into(), stream).await?;
        Ok(Box::new(stream))
    }

    fn take_idle(&self, address: SocketAddr) -> Option<Stream> {
        let mut idle = self.idle();
        idle.retain(|idle| idle.since.elapsed() < IDLE_TIMEOUT);
        let position = idle.iter().position(|idle| idle.address == address)?;
        let mut stream = idle.swap_remove(position).stream;
        // There is nothing to read from an idle connection, unless the member has closed it.
        let read = Pin::new(&mut stream).poll_read(&mut Context::from_waker(Waker::noop()), &mut ReadBuf::new(&mut [0]));
        read.is_pending().then_some(stream)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<IdleConnection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
