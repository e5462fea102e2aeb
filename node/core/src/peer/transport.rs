//! The transport of one member: its peer port and its outgoing connections.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use kvfleet_identity::ClusterId;
use prost::Message;
use tokio::{
    task::{AbortHandle, JoinHandle},
    time::Instant,
};

use super::{
    clock::ShardClock,
    compression::Traffic,
    connection::PendingResponse,
    context::PeerStates,
    disk_space::DiskSpace,
    error::{CallError, PeerRefusal},
    frame::{self, RpcMethod},
    hello::FeatureLevels,
    lane::Lane,
    link::{DialParams, Dialer, Link, PeerAddress},
    listener,
    local_member::{LocalMember, PeerInfo, TransportSettings},
    service::PeerService,
    tls_dialer::TlsDialer,
};
use crate::{
    locked::Locked,
    net::{connections, tls::TlsDirectory},
    runtime,
};

/// An error starting the transport.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The port is in use, or the address does not belong to this machine.
    #[error("cannot listen for peers on {address}: give a free address of this machine as peerListen")]
    Listen { address: String, source: io::Error },
}

fn decode_info(target: u64, body: Bytes) -> Result<PeerInfo, CallError> {
    let refusal = PeerRefusal::Malformed;
    PeerInfo::decode(body).map_err(|_| CallError::Refused { target, refusal })
}

/// A cheaply cloneable handle to the peer port and the connections to peers. The port closes on [`Transport::close`] or when the last
/// handle is dropped.
#[derive(Clone)]
pub struct Transport {
    inner: Arc<Inner>,
}

struct Inner {
    member: Arc<LocalMember>,
    port: Option<PeerPort>,
    links: Locked<BTreeMap<(u64, Lane), Arc<Link>>>,
    closed: AtomicBool,
}

pub(super) struct PeerPort {
    pub(super) dialer: Box<dyn Dialer>,
    pub(super) local_addr: SocketAddr,
    pub(super) listener: AbortHandle,
    pub(super) task: Locked<Option<JoinHandle<()>>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(port) = &self.port {
            port.listener.abort();
        }
    }
}

impl Transport {
    /// Listens on `address` (`host:port`; port 0 picks a free one) with the certificates of `tls`. Requests are refused until a service is
    /// set.
    pub async fn start(settings: TransportSettings, address: &str, tls: TlsDirectory) -> Result<Self, TransportError> {
        let listen = |source| TransportError::Listen {
            address: address.to_owned(),
            source,
        };
        let bound = runtime::run_on_raft(connections::bind(address.to_owned())).await;
        let listener = bound.and_then(|bound| bound).map_err(listen)?;
        let local_addr = listener.local_addr().map_err(listen)?;
        connections::configure_listener(&listener).map_err(listen)?;
        let member = Arc::new(LocalMember::new(settings));
        let task = runtime::spawn(listener::run(listener, tls.clone(), Arc::clone(&member)));
        let port = PeerPort {
            dialer: Box::new(TlsDialer::new(tls)),
            local_addr,
            listener: task.abort_handle(),
            task: Locked::new(Some(task)),
        };
        Ok(Transport::new(member, Some(port)))
    }

    pub(super) fn new(member: Arc<LocalMember>, port: Option<PeerPort>) -> Self {
        Transport {
            inner: Arc::new(Inner {
                member,
                port,
                links: Locked::default(),
                closed: AtomicBool::new(false),
            }),
        }
    }

    /// Creates a transport for a group of one. It has no port and cannot call other members.
    pub fn standalone(settings: TransportSettings) -> Self {
        Transport::new(Arc::new(LocalMember::new(settings)), None)
    }

    pub fn local_address(&self) -> Option<SocketAddr> {
        self.inner.port.as_ref().map(|port| port.local_addr)
    }

    pub fn cluster(&self) -> ClusterId {
        self.inner.member.cluster
    }

    pub fn id(&self) -> u64 {
        self.inner.member.id
    }

    /// Returns this member's view of the shard's time.
    pub fn clock(&self) -> &Arc<ShardClock> {
        &self.inner.member.context.clock
    }

    /// Returns the free disk space of the members, as last reported.
    pub fn disk_space(&self) -> &Arc<DiskSpace> {
        &self.inner.member.context.space
    }

    /// Returns the tracker that logs when peers go down and come back.
    pub fn peer_states(&self) -> &PeerStates {
        &self.inner.member.context.states
    }

    /// Returns the election timeout from a member's last hello, or `None` if it has not connected yet. It is zero if the member's release
    /// does not announce it.
    pub fn election_timeout_of(&self, member: u64) -> Option<Duration> {
        self.inner.member.context.greeter.election_timeout_of(member)
    }

    /// Returns the feature levels that this member advertises.
    pub fn levels(&self) -> FeatureLevels {
        self.inner.member.context.greeter.local().levels
    }

    /// Returns the number of connections, dialed or accepted, that were refused because of their hello.
    pub fn refused_hellos(&self) -> u64 {
        self.inner.member.context.greeter.refused()
    }

    /// The bytes exchanged with peers.
    pub fn traffic(&self) -> Traffic {
        self.inner.member.context.compressor.traffic()
    }

    /// Sets the request handler. With `None`, requests are refused.
    pub fn set_service(&self, service: Option<Arc<dyn PeerService>>) {
        self.inner.member.set_service(service);
    }

    /// Permanently closes the port and all connections. Peers' pending calls fail immediately, and no further calls are made.
    pub fn close(&self) {
        self.inner.closed.store(true, Ordering::Release);
        self.set_service(None);
        if let Some(port) = &self.inner.port {
            port.listener.abort();
        }
        self.inner.links.lock().clear();
    }

    /// [Closes](Transport::close) the transport and waits until the port can be reused.
    pub async fn close_and_wait(&self) {
        self.close();
        let handle = self.inner.port.as_ref().and_then(|port| port.task.lock().take());
        if let Some(task) = handle {
            // The task was aborted, so an error is expected.
            let _ = task.await;
        }
    }

    /// Identifies the member at `address`, for forming a group before ids are known. Fails if it belongs to another shard.
    pub async fn identify(&self, address: &str, deadline: Instant) -> Result<PeerInfo, CallError> {
        let peer = PeerAddress {
            id: 0,
            address: address.to_owned(),
        };
        let link = Arc::new(self.new_link(peer.clone(), Lane::Control));
        let body = await_response(&peer, deadline, self.send_on(&link, RpcMethod::Identify, Bytes::new())).await?;
        let info = decode_info(0, body)?;
        // A member of another shard must neither be added to the group nor queried for a leader.
        if info.shard != self.inner.member.shard {
            return Err(CallError::OtherShard {
                address: peer.address,
                name: info.name,
                found: info.shard,
                own: self.inner.member.shard,
            });
        }
        Ok(info)
    }

    /// Fetches the current identity and feature levels of a known member.
    pub async fn peer_info(&self, peer: &PeerAddress, deadline: Instant) -> Result<PeerInfo, CallError> {
        let body = self.call(peer, Lane::Calls, RpcMethod::Identify, Bytes::new(), deadline).await?;
        decode_info(peer.id, body)
    }

    /// Sends a request and waits for the response. The variant of a [`CallError`] shows whether the peer may have acted.
    pub async fn call(
        &self,
        peer: &PeerAddress,
        lane: Lane,
        method: RpcMethod,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        await_response(peer, deadline, self.send(peer, lane, method, body)).await
    }

    /// Sends a request without waiting for the response. One task's requests on one lane are sent in call order.
    pub(crate) async fn send(&self, peer: &PeerAddress, lane: Lane, method: RpcMethod, body: Bytes) -> Result<PendingResponse, CallError> {
        let link = self.link(peer, lane);
        self.send_on(&link, method, body).await
    }

    async fn send_on(&self, link: &Arc<Link>, method: RpcMethod, body: Bytes) -> Result<PendingResponse, CallError> {
        let unreachable = |reason: String| link.peer.unreachable(&reason);
        let Some(port) = &self.inner.port else {
            return Err(link.peer.unreachable("this member has no peer port"));
        };
        let connection = link.connection(port.dialer.as_ref()).await.map_err(unreachable)?;
        if self.inner.closed.load(Ordering::Acquire) {
            return Err(link.peer.unreachable("this member has closed its peer port"));
        }
        connection.send(method, body).await.map_err(unreachable)
    }

    fn link(&self, peer: &PeerAddress, lane: Lane) -> Arc<Link> {
        let mut links = self.inner.links.lock();
        match links.get(&(peer.id, lane)) {
            Some(link) if link.peer == *peer => Arc::clone(link),
            _ => {
                let link = Arc::new(self.new_link(peer.clone(), lane));
                links.insert((peer.id, lane), Arc::clone(&link));
                link
            }
        }
    }

    fn new_link(&self, peer: PeerAddress, lane: Lane) -> Link {
        let member = &self.inner.member;
        let params = DialParams {
            endpoints: member.endpoints(frame::MAX_FORMAT, peer.id),
            lane,
            context: Arc::clone(&member.context),
        };
        Link::new(peer, params)
    }
}

/// Waits until `deadline` for the request to be queued and for its response. A request that was not queued in time was not sent.
async fn await_response(
    peer: &PeerAddress,
    deadline: Instant,
    send: impl Future<Output = Result<PendingResponse, CallError>>,
) -> Result<Bytes, CallError> {
    let sent = tokio::time::timeout_at(deadline, send).await;
    let pending = sent.map_err(|_| peer.unreachable("timed out waiting for a connection"))??;
    let response = tokio::time::timeout_at(deadline, pending).await;
    response.map_err(|_| CallError::TimedOut { target: peer.id })?
}
