//! Members of other shards at the data port. They come over mutual TLS, clients without: the first byte tells them apart.

use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::net::{connections::TrackedStream, tls::TlsDirectory};

/// The type of a TLS record with a handshake (RFC 8446, 5.1). No HTTP method begins with it.
const HANDSHAKE_RECORD: u8 = 22;
/// How long a caller may take to show its certificate.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits for the first byte, and leaves it unread.
pub(super) async fn starts_with_tls(stream: &TcpStream) -> bool {
    let mut first = [0];
    stream.peek(&mut first).await.is_ok() && first == [HANDSHAKE_RECORD]
}

/// None unless the caller is a member of this cluster. One that is refused logs why.
pub(super) async fn accept(stream: TrackedStream<TcpStream>, tls: &TlsDirectory) -> Option<Box<TlsStream<TrackedStream<TcpStream>>>> {
    let handshake = TlsAcceptor::from(tls.peer_port()).accept(stream);
    tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await.ok()?.ok().map(Box::new)
}
