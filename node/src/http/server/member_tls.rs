//! Accepts members of other shards on the data port. Members use mutual TLS and clients plain HTTP; the first byte distinguishes them.

use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::net::{connections::TrackedStream, tls::TlsDirectory};

/// Content type of a TLS handshake record (RFC 8446, 5.1). No HTTP method starts with this byte.
const HANDSHAKE_RECORD: u8 = 22;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits for the first byte, and leaves it unread.
pub(super) async fn starts_with_tls(stream: &TcpStream) -> bool {
    let mut first = [0];
    stream.peek(&mut first).await.is_ok() && first == [HANDSHAKE_RECORD]
}

/// Returns `None` unless the peer is a member of this cluster. A rejected member logs the reason on its side.
pub(super) async fn accept(stream: TrackedStream<TcpStream>, tls: &TlsDirectory) -> Option<Box<TlsStream<TrackedStream<TcpStream>>>> {
    let handshake = TlsAcceptor::from(tls.peer_port()).accept(stream);
    tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await.ok()?.ok().map(Box::new)
}
