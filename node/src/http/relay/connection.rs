//! One connection to the data port of another shard's member: HTTP/1.1 over mutual TLS, one request at a time.

use std::{io, net::SocketAddr};

use axum::{body::Body, extract::Request, http::StatusCode};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::{
    net::{TcpStream, ToSocketAddrs},
    task::AbortHandle,
};
use tokio_rustls::TlsConnector;

use crate::net::tls::TlsDirectory;

/// What is buffered in each direction. The head of an answer fits.
const BUFFER_BYTES: usize = 64 << 10;
/// A record's metadata, 8 KiB at most, is a header for each entry.
const MAX_HEADERS: usize = 4 << 10;
/// One TLS record.
const TLS_RECORD_BYTES: usize = 16 << 10;

/// The path at which only a member of this shard answers, and only to members.
pub(super) fn probe_path(shard: u32) -> String {
    format!("/shards/{shard}")
}

/// Closed when it is dropped, whatever is under way.
pub(super) struct Connection {
    pub(super) sender: SendRequest<Body>,
    pub(super) address: SocketAddr,
    task: AbortHandle,
}

impl Connection {
    pub(super) async fn open(address: impl ToSocketAddrs, tls: &TlsDirectory) -> io::Result<Self> {
        let tcp = TcpStream::connect(address).await?;
        tcp.set_nodelay(true)?;
        let address = tcp.peer_addr()?;
        // The verifier looks at the URI in the certificate, not at this name.
        let name = ServerName::try_from("member.kvfleet.invalid").map_err(io::Error::other)?;
        let mut stream = TlsConnector::from(tls.client()).connect(name, tcp).await?;
        stream.get_mut().1.set_buffer_limit(Some(TLS_RECORD_BYTES));
        let mut builder = Builder::new();
        builder.max_buf_size(BUFFER_BYTES).max_headers(MAX_HEADERS);
        let (sender, driver) = builder.handshake(TokioIo::new(Box::new(stream))).await.map_err(io::Error::other)?;
        let task = tokio::spawn(driver).abort_handle();
        Ok(Connection { sender, address, task })
    }

    /// Whether the member is ready; an error unless it is one of this shard.
    pub(super) async fn probe(&mut self, shard: u32) -> io::Result<bool> {
        let request = Request::get(probe_path(shard)).body(Body::empty()).map_err(io::Error::other)?;
        self.sender.ready().await.map_err(io::Error::other)?;
        match self.sender.send_request(request).await.map_err(io::Error::other)?.status() {
            StatusCode::NO_CONTENT => Ok(true),
            StatusCode::SERVICE_UNAVAILABLE => Ok(false),
            _ => Err(io::Error::other("a member of another shard answers at its address")),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}
