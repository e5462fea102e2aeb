//! This member's place among its peers: the port that it listens on, and its connections to the others. In: calls. Out: answers. Absent:
//! what calls mean.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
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
    disk_space::DiskSpace,
    error::{CallError, PeerRefusal},
    frame::{self, RpcMethod},
    hello::FeatureLevels,
    lane::Lane,
    link::{DialParams, Dialer, Link, PeerAddress},
    listener,
    local_member::{LocalMember, PeerInfo, TransportSettings},
    service::PeerService,
    states::PeerStates,
    tls_dialer::TlsDialer,
};
use crate::{
    net::{connections, tls::TlsDirectory},
    runtime,
};

/// Why the transport cannot start.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The port is taken, or the address is not one of this machine.
    #[error("cannot listen for peers on {address}: give a free address of this machine as peerListen")]
    Listen {
        /// The address.
        address: String,
        /// The system's reason.
        source: io::Error,
    },
}

fn decode_info(target: u64, body: Bytes) -> Result<PeerInfo, CallError> {
    let refusal = PeerRefusal::Malformed;
    PeerInfo::decode(body).map_err(|_| CallError::Refused { target, refusal })
}

/// The peer port and the connections to peers. A cheap handle; the port closes when [`Transport::close`] is called or the last one goes.
#[derive(Clone)]
pub struct Transport {
    inner: Arc<Inner>,
}

struct Inner {
    member: Arc<LocalMember>,
    port: Option<PeerPort>,
    links: Mutex<BTreeMap<(u64, Lane), Arc<Link>>>,
    closed: AtomicBool,
}

pub(super) struct PeerPort {
    pub(super) dialer: Box<dyn Dialer>,
    pub(super) local_addr: SocketAddr,
    pub(super) listener: AbortHandle,
    pub(super) task: Mutex<Option<JoinHandle<()>>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(port) = &self.port {
            port.listener.abort();
        }
    }
}

impl Transport {
    /// Listens on `address` (`host:port`; port 0 takes a free one) with the certificates of `tls`. Requests are refused until a group
    /// runs.
    ///
    /// # Errors
    /// [`TransportError::Listen`].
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
            task: Mutex::new(Some(task)),
        };
        Ok(Transport::new(member, Some(port)))
    }

    pub(super) fn new(member: Arc<LocalMember>, port: Option<PeerPort>) -> Self {
        Transport {
            inner: Arc::new(Inner {
                member,
                port,
                links: Mutex::default(),
                closed: AtomicBool::new(false),
            }),
        }
    }

    /// For a group of one: no port, and no member can be called.
    pub fn standalone(settings: TransportSettings) -> Self {
        Transport::new(Arc::new(LocalMember::new(settings)), None)
    }

    /// Where it listens.
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.inner.port.as_ref().map(|port| port.local_addr)
    }

    /// The cluster that it belongs to.
    pub fn cluster(&self) -> ClusterId {
        self.inner.member.cluster
    }

    /// This member's id.
    pub fn id(&self) -> u64 {
        self.inner.member.id
    }

    /// The shard's time as it is heard here.
    pub fn clock(&self) -> &Arc<ShardClock> {
        &self.inner.member.context.clock
    }

    /// The room of the members' disks, as far as it is heard here.
    pub fn disk_space(&self) -> &Arc<DiskSpace> {
        &self.inner.member.context.space
    }

    /// The log of peers that go down and come back.
    pub fn peer_states(&self) -> &PeerStates {
        &self.inner.member.context.states
    }

    /// What a member said of feature levels when it was last connected; none before that.
    pub fn levels_of(&self, member: u64) -> Option<FeatureLevels> {
        self.inner.member.context.greeter.levels_of(member)
    }

    /// What this member says of feature levels.
    pub fn levels(&self) -> FeatureLevels {
        self.inner.member.context.greeter.local().levels
    }

    /// How many connections, dialed or accepted, were refused for their hello.
    pub fn refused_hellos(&self) -> u64 {
        self.inner.member.context.greeter.refused()
    }

    /// The bytes exchanged with peers.
    pub fn traffic(&self) -> Traffic {
        self.inner.member.context.compressor.traffic()
    }

    /// From now on requests go to `service`; none refuses them.
    pub fn set_service(&self, service: Option<Arc<dyn PeerService>>) {
        self.inner.member.set_service(service);
    }

    /// Closes the port and all connections, permanently. Callers of this member are told at once, and it calls no member any more.
    pub fn close(&self) {
        self.inner.closed.store(true, Ordering::Release);
        self.set_service(None);
        if let Some(port) = &self.inner.port {
            port.listener.abort();
        }
        self.inner.links.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// [Closes](Transport::close), and returns when the port is free for another transport.
    pub async fn close_and_wait(&self) {
        self.close();
        let handle = self
            .inner
            .port
            .as_ref()
            .and_then(|port| port.task.lock().unwrap_or_else(PoisonError::into_inner).take());
        if let Some(task) = handle {
            // It was aborted, and says so.
            let _ = task.await;
        }
    }

    /// Asks the member at `address` who it is; for forming a group before ids are known. Only members of this shard are found.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn identify(&self, address: &str, deadline: Instant) -> Result<PeerInfo, CallError> {
        let peer = PeerAddress {
            id: 0,
            address: address.to_owned(),
        };
        let link = Arc::new(self.new_link(peer.clone(), Lane::Control));
        let body = await_response(&peer, deadline, self.send_on(&link, RpcMethod::Identify, Bytes::new())).await?;
        let info = decode_info(0, body)?;
        // Whatever is asked for, a member of another shard is no answer: it must not be taken in, nor asked for a leader.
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

    /// Asks a member what it says of itself: its answer is of this very moment.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn peer_info(&self, peer: &PeerAddress, deadline: Instant) -> Result<PeerInfo, CallError> {
        let body = self.call(peer, Lane::Calls, RpcMethod::Identify, Bytes::new(), deadline).await?;
        decode_info(peer.id, body)
    }

    /// Sends a request and waits for the answer.
    ///
    /// # Errors
    /// [`CallError`]; [`CallError::untouched`] says whether the member can have acted.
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

    /// Sends a request. Requests of one task on one lane go out in the order of the calls.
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
        let mut links = self.inner.links.lock().unwrap_or_else(PoisonError::into_inner);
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

/// Waits for the sending and the answer. A request that could not be handed to a connection in time was not sent.
async fn await_response(
    peer: &PeerAddress,
    deadline: Instant,
    send: impl Future<Output = Result<PendingResponse, CallError>>,
) -> Result<Bytes, CallError> {
    let sent = tokio::time::timeout_at(deadline, send).await;
    let pending = sent.map_err(|_| peer.unreachable("there was no connection in time"))??;
    let response = tokio::time::timeout_at(deadline, pending).await;
    response.map_err(|_| CallError::TimedOut { target: peer.id })?
}
