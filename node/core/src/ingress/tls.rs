//! Accepts TLS on the data port. The first byte distinguishes it from plain HTTP, and the server name distinguishes members of other shards,
//! which need a certificate, from clients.

use std::{sync::Arc, time::Duration};

use kvfleet_api::access::TlsMode;
use rustls::server::Acceptor;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    sync::{OwnedSemaphorePermit, Semaphore},
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};

use super::plain::PlainRequests;
use crate::{
    net::{
        data_tls::{ALPN_HTTP2, DataTls},
        tls::{MEMBER_SERVER_NAME, TlsDirectory},
    },
    telemetry::metrics::MetricSample,
};

/// Content type of a TLS handshake record (RFC 8446, 5.1). No HTTP method starts with this byte.
const HANDSHAKE_RECORD: u8 = 22;
/// Time limit for the whole handshake, from its first byte.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Limit on HTTP/2 connections, each of which may hold a full window of request bodies. Further clients get HTTP/1.1.
const MAX_HTTP2_CONNECTIONS: usize = 128;

/// The TLS state of the data port.
pub struct PortTls {
    /// `None` if this member knows no other shard.
    members: Option<TlsDirectory>,
    clients: Arc<DataTls>,
    http2_slots: Arc<Semaphore>,
    pub(crate) plain: Arc<PlainRequests>,
}

/// The other end of a TLS connection, and its protocol.
pub(crate) enum Peer {
    /// Has presented a member's certificate of this cluster. Uses HTTP/1.1.
    Member,
    Http1Client,
    Http2Client(OwnedSemaphorePermit),
}

/// The protocol that a new connection gets if its client offers both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preference {
    Http1,
    Http2,
}

impl PortTls {
    pub fn new(members: Option<TlsDirectory>, clients: Arc<DataTls>) -> Arc<Self> {
        Arc::new(PortTls {
            members,
            plain: PlainRequests::new(Arc::clone(&clients)),
            clients,
            http2_slots: Arc::new(Semaphore::new(MAX_HTTP2_CONNECTIONS)),
        })
    }

    /// Returns the state for a second port, which also accepts members of this shard. Both share their metrics.
    pub fn with_members(&self, members: TlsDirectory) -> Arc<Self> {
        Arc::new(PortTls {
            members: Some(members),
            clients: Arc::clone(&self.clients),
            http2_slots: Arc::clone(&self.http2_slots),
            plain: Arc::clone(&self.plain),
        })
    }

    /// Counts an open plain connection as a plain request every 5 s, so that it is noticed before TLS is required. Never returns.
    pub async fn report_plain(&self, tenant: Option<&str>) {
        loop {
            self.plain.record(tenant);
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
    }

    pub fn metrics(&self) -> [MetricSample; 3] {
        [
            MetricSample::counter(
                "http_plain_requests",
                "Data port requests without TLS, including rejected ones. Only the member that the client reached counts a request",
                self.plain.count(),
            ),
            MetricSample::gauge(
                "http2_connections",
                "Open HTTP/2 connections of the data port; from 128 on, further clients get HTTP/1.1",
                MAX_HTTP2_CONNECTIONS.saturating_sub(self.http2_slots.available_permits()) as u64,
            ),
            MetricSample::gauge(
                "data_certificate_expiry_timestamp_seconds",
                "Unix time at which the data port's certificate expires; 0 without a usable certificate",
                self.clients.expires().unwrap_or(0),
            ),
        ]
    }

    /// Runs the handshake. Returns `None` if it fails, times out or is not allowed. Nothing is logged, because anyone can cause that.
    pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        preference: Preference,
    ) -> Option<(Box<TlsStream<S>>, Peer)> {
        tokio::time::timeout(HANDSHAKE_TIMEOUT, self.handshake(stream, preference))
            .await
            .ok()?
    }

    /// Runs the handshake for a protocol other than HTTP. Also returns whether the peer is a member.
    pub async fn accept_stream<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> Option<(Box<TlsStream<S>>, bool)> {
        let (stream, peer) = self.accept(stream, Preference::Http1).await?;
        Some((stream, matches!(peer, Peer::Member)))
    }

    async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S, preference: Preference) -> Option<(Box<TlsStream<S>>, Peer)> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await.ok()?;
        let (is_member, wants_http2) = {
            let hello = start.client_hello();
            let offers = |protocol: &[u8]| hello.alpn().is_some_and(|mut names| names.any(|name| name == protocol));
            let wants_http2 = offers(ALPN_HTTP2) && (preference == Preference::Http2 || !offers(b"http/1.1"));
            (hello.server_name() == Some(MEMBER_SERVER_NAME), wants_http2)
        };
        // The configuration and the peer are chosen together: only the one that requires a member's certificate yields `Peer::Member`.
        let (config, peer) = if is_member {
            (self.members.as_ref()?.peer_port(), Peer::Member)
        } else if self.clients.mode() == TlsMode::Off {
            return None;
        } else if wants_http2 && let Ok(slot) = Arc::clone(&self.http2_slots).try_acquire_owned() {
            (self.clients.http2(), Peer::Http2Client(slot))
        } else {
            (self.clients.http1(), Peer::Http1Client)
        };
        Some((Box::new(start.into_stream(config).await.ok()?), peer))
    }
}

/// Waits for the first byte, and leaves it unread.
pub async fn starts_with_tls(stream: &TcpStream) -> bool {
    let mut first = [0];
    stream.peek(&mut first).await.is_ok() && first == [HANDSHAKE_RECORD]
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt, time::Instant};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn dripping_handshake_times_out() {
        let directory = tempfile::tempdir().unwrap();
        let tls = PortTls::new(None, DataTls::open(directory.path(), || TlsMode::Optional).unwrap());
        let (stream, mut client) = tokio::io::duplex(64);
        tokio::spawn(async move {
            // The header of a record of 4 KiB.
            client.write_all(&[HANDSHAKE_RECORD, 3, 1, 16, 0]).await.unwrap();
            while client.write_all(&[1]).await.is_ok() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        });
        let start = Instant::now();
        assert!(tls.accept(stream, Preference::Http2).await.is_none());
        assert_eq!(start.elapsed().as_secs(), HANDSHAKE_TIMEOUT.as_secs());
    }
}
