//! Connection pool for the members of one cluster. Keeps one idle connection per member.
//!
//! An idle connection is a bare TLS stream. A general HTTP client would also keep buffers, a channel and a task for it, about 40 KiB, and
//! an operator holds hundreds of connections. The pool does not retry and has no background task.

use std::{
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Waker},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, Response, client::conn::http1, header::CONNECTION};
use hyper_util::rt::TokioIo;
use kvfleet_api::path;
use kvfleet_sync::locked::Locked;
use rustls::ClientConfig;
use tokio::{
    io::{AsyncRead, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A member closes a connection after 10 s of idleness, and a request sent at that moment would fail.
const IDLE_TIMEOUT: Duration = Duration::from_secs(9);
/// Many responses may be buffered at once, so a malicious member must not be able to exhaust the client's memory.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// A list of 10,000 tenants takes 6 MB.
const MAX_TENANT_LIST_BYTES: usize = 16 << 20;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type Stream = Box<TlsStream<TcpStream>>;

#[derive(Debug)]
pub(super) struct ConnectionPool {
    tls: Arc<ClientConfig>,
    idle: Locked<Vec<IdleConnection>>,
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
            idle: Locked::default(),
        }
    }

    /// A request that fails, times out or is cancelled closes its connection, so no later request can read its response.
    pub(super) async fn send(
        &self,
        address: SocketAddr,
        request: Request<Full<Bytes>>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, BoxError> {
        tokio::select! {
            // Check the timeout first, so that a process that resumes after a freeze does not continue sending.
            biased;
            () = tokio::time::sleep(timeout) => Err("the request timed out".into()),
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
            // A connection error surfaces through the response, which may also be complete already.
            let _ = connection.await;
            std::future::pending().await
        };
        let response = tokio::select! {
            response = response => response?,
            never = driver => never,
        };
        // A rejected write may leave its body unread, so its connection is not reused.
        if (is_read || response.status().is_success()) && !response.headers().contains_key(CONNECTION) {
            let mut idle = self.idle.lock();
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
        let mut idle = self.idle.lock();
        idle.retain(|idle| idle.since.elapsed() < IDLE_TIMEOUT);
        let position = idle.iter().position(|idle| idle.address == address)?;
        let mut stream = idle.swap_remove(position).stream;
        // An idle connection is readable only if the member has closed it.
        let read = Pin::new(&mut stream).poll_read(&mut Context::from_waker(Waker::noop()), &mut ReadBuf::new(&mut [0]));
        read.is_pending().then_some(stream)
    }
}
