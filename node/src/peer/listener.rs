//! The peer port. In: connections. Out: a session for each caller that shows a certificate of this cluster's members; the others are
//! turned away, and one line a second says so. Absent: the requests (`session`).
//!
//! Callers without a certificate are counted apart: strangers who reach the port can only push one another out, and never keep a member from
//! dialing again.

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

/// How long a caller may take to show its certificate.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a caller with a certificate waits for another session to end. Seven members with four connections each are 24; a port's share is room
/// for as many old ones that have not ended yet.
const SESSION_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// What sessions share.
struct Acceptor {
    tls: TlsDirectory,
    local: Arc<LocalMember>,
    sessions: Arc<Semaphore>,
    error_log: LogSampler,
}

/// Accepts until the task is aborted; its sessions end with it.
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
        let (id, acceptor) = (slot.id(), Arc::clone(&acceptor));
        let task = sessions.spawn(async move { acceptor.session(stream, caller, slot).await });
        unauthenticated.set_task(id, task);
    }
}

impl Acceptor {
    async fn session(&self, stream: TcpStream, caller: SocketAddr, slot: ConnectionSlot) {
        let Some(stream) = self.handshake(stream, caller).await else {
            return;
        };
        // No stranger any more.
        drop(slot);
        let Some(_permit) = self.acquire_session(caller).await else {
            return;
        };
        let reason = session::serve(stream, &self.local, Some(caller.ip())).await;
        tracing::debug!(%caller, reason, "a peer connection ended");
    }

    async fn handshake(&self, stream: TcpStream, caller: SocketAddr) -> Option<TlsStream<TcpStream>> {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%caller, %error, "a peer connection ended at once");
            return None;
        }
        let handshake = TlsAcceptor::from(self.tls.peer_port()).accept(stream);
        let reason = match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(stream)) => return Some(stream),
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                tracing::debug!(%caller, "a caller of the peer port left before it showed a certificate");
                return None;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it showed no certificate within {HANDSHAKE_TIMEOUT:?}"),
        };
        if let Some(left_out) = self.error_log.sample() {
            tracing::warn!(%caller, reason, left_out, "a caller of the peer port was refused");
        }
        None
    }

    async fn acquire_session(&self, caller: SocketAddr) -> Option<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.sessions).acquire_owned();
        match tokio::time::timeout(SESSION_WAIT_TIMEOUT, permit).await {
            Ok(Ok(permit)) => Some(permit),
            _ => {
                if let Some(left_out) = self.error_log.sample() {
                    tracing::warn!(%caller, left_out, "a member has more connections to the peer port than it can need");
                }
                None
            }
        }
    }
}
