//! Accepts connections on the peer port, and starts a session for each client with a member certificate of this cluster. Others are
//! refused, which is logged at most once per second.
//!
//! Unauthenticated connections have a separate limit, so they can only displace each other and never keep a member from reconnecting.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use tokio::{
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinSet,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use super::{local_member::LocalMember, session};
use crate::{
    logging::LogSampler,
    net::{
        connections::{ConnectionLimiter, ConnectionSlot},
        tls::TlsDirectory,
    },
    runtime::descriptors::FdBudget,
};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum wait of an authenticated client for a free session. Six peers with four lanes each need 24 sessions, and the limit allows for as
/// many old ones that have not ended yet.
const SESSION_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// State shared by all sessions.
struct Acceptor {
    tls: TlsDirectory,
    local: Arc<LocalMember>,
    sessions: Arc<Semaphore>,
    error_log: LogSampler,
}

/// Accepts connections until the task is aborted, which also ends its sessions.
pub(super) async fn run(listener: TcpListener, tls: TlsDirectory, local: Arc<LocalMember>) {
    let limit = FdBudget::current().other;
    let unauthenticated = ConnectionLimiter::new("peer", limit);
    let acceptor = Arc::new(Acceptor {
        tls,
        local,
        sessions: Arc::new(Semaphore::new(limit)),
        error_log: LogSampler::new(),
    });
    let mut sessions = JoinSet::new();
    loop {
        while sessions.try_join_next().is_some() {}
        let (stream, caller, slot) = unauthenticated.accept(&listener).await;
        let id = slot.id();
        let acceptor = Arc::clone(&acceptor);
        let task = sessions.spawn(async move { acceptor.session(stream, caller, slot).await });
        unauthenticated.set_task(id, task);
    }
}

impl Acceptor {
    async fn session(&self, stream: TcpStream, caller: SocketAddr, slot: ConnectionSlot) {
        let Some(stream) = self.handshake(stream, caller).await else {
            return;
        };
        // The client is authenticated, so it no longer counts against the unauthenticated limit.
        drop(slot);
        let Some(_permit) = self.acquire_session(caller).await else {
            return;
        };
        let reason = session::serve(stream, &self.local, Some(caller.ip())).await;
        tracing::debug!(%caller, reason, "a peer connection ended");
    }

    async fn handshake(&self, stream: TcpStream, caller: SocketAddr) -> Option<TlsStream<TcpStream>> {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%caller, %error, "a peer connection ended before the handshake");
            return None;
        }
        let handshake = TlsAcceptor::from(self.tls.peer_port()).accept(stream);
        let reason = match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(stream)) => return Some(stream),
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                tracing::debug!(%caller, "a client of the peer port disconnected before presenting a certificate");
                return None;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no certificate was presented within {HANDSHAKE_TIMEOUT:?}"),
        };
        if let Some(left_out) = self.error_log.sample() {
            tracing::warn!(%caller, reason, left_out, "a client of the peer port was refused");
        }
        None
    }

    async fn acquire_session(&self, caller: SocketAddr) -> Option<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.sessions).acquire_owned();
        match tokio::time::timeout(SESSION_WAIT_TIMEOUT, permit).await {
            Ok(Ok(permit)) => Some(permit),
            _ => {
                if let Some(left_out) = self.error_log.sample() {
                    tracing::warn!(%caller, left_out, "the peer port has too many authenticated connections");
                }
                None
            }
        }
    }
}
