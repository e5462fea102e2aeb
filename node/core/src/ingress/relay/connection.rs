//! A connection to the data port of another shard's member: HTTP/1.1 over mutual TLS, one request at a time.

use std::{io, net::SocketAddr};

use axum::{body::Body, extract::Request, http::StatusCode};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::{net::ToSocketAddrs, task::AbortHandle};
use tokio_rustls::TlsConnector;

use crate::net::{
    connections::{dial_member, limit_buffers},
    tls::{MEMBER_SERVER_NAME, TlsDirectory},
};

/// Buffer size in each direction; large enough for a response head.
const BUFFER_BYTES: usize = 64 << 10;
/// A record has up to 8 KiB of metadata, and each entry is a header.
const MAX_HEADERS: usize = 4 << 10;
const TLS_RECORD_BYTES: usize = 16 << 10;

/// The path of the probe. Only members of `shard` serve it, and only to other members.
pub(super) fn probe_path(shard: u32) -> String {
    format!("/shards/{shard}")
}

/// Dropping it closes the connection, even with a request in flight.
pub(super) struct Connection {
    pub(super) sender: SendRequest<Body>,
    pub(super) address: SocketAddr,
    task: AbortHandle,
}

impl Connection {
    pub(super) async fn open(address: impl ToSocketAddrs, tls: &TlsDirectory) -> io::Result<Self> {
        let tcp = dial_member(address).await?;
        limit_buffers(&tcp)?;
        let address = tcp.peer_addr()?;
        // The name selects mutual TLS on the server. The verifier ignores it, and checks the URI in the certificate.
        let name = ServerName::try_from(MEMBER_SERVER_NAME).map_err(io::Error::other)?;
        let mut stream = TlsConnector::from(tls.client()).connect(name, tcp).await?;
        stream.get_mut().1.set_buffer_limit(Some(TLS_RECORD_BYTES));
        let mut builder = Builder::new();
        builder.max_buf_size(BUFFER_BYTES).max_headers(MAX_HEADERS);
        let (sender, driver) = builder.handshake(TokioIo::new(Box::new(stream))).await.map_err(io::Error::other)?;
        let task = tokio::spawn(driver).abort_handle();
        Ok(Connection { sender, address, task })
    }

    /// Returns whether the member is ready. Fails unless it belongs to `shard`.
    pub(super) async fn probe(&mut self, shard: u32) -> io::Result<bool> {
        let request = Request::get(probe_path(shard)).body(Body::empty()).map_err(io::Error::other)?;
        self.sender.ready().await.map_err(io::Error::other)?;
        match self.sender.send_request(request).await.map_err(io::Error::other)?.status() {
            StatusCode::NO_CONTENT => Ok(true),
            StatusCode::SERVICE_UNAVAILABLE => Ok(false),
            _ => Err(io::Error::other("the member at this address belongs to another shard")),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}
