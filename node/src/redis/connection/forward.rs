//! Connects an authenticated client to the leader of its tenant's shard, and copies bytes both ways. The leader verifies the token again.
//!
//! A member opens with five bytes: the shard that it expects, and whether it expects the leader. The other accepts with one byte, or
//! closes. A connection thus makes at most two hops: to any member of the shard, and from there to the leader.
//! The first command may announce the client's addresses.
//!
//! A follower also announces its term, and forwards no bytes that it has received in a higher one. Each command thus carries the
//! follower's confirmation of the leader, and with three voters a read needs no other (docs/internals/adr/0076).

use std::{io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use kvfleet_api::Code;
use kvfleet_node_core::{
    app,
    ingress::Caller,
    limits::fair_share::Share,
    net::{
        connections::{ConnectionActivity, ConnectionLimiter, ConnectionSlot, TrackedStream, dial_member, limit_buffers},
        tls::{MEMBER_SERVER_NAME, TlsDirectory},
    },
    protocol::problem::Failure,
    raft::FollowerTerm,
};
use kvfleet_node_state::state::TenantId;
use kvfleet_sync::locked::Locked;
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::ToSocketAddrs,
    time::{Instant, sleep, timeout},
};
use tokio_rustls::TlsConnector;

use super::{
    login::{Login, RECHECK_INTERVAL},
    port::{Origin, RedisPort},
    wire::{Stream, Wire},
};
use crate::redis::addresses::Addresses;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Time for a former leader to reply to the commands that it has read. It may be frozen, and the client should find its successor.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Lies above all tenant ids. Idle forwarded connections thus have their own share, and leave the tenant's to its waiting requests.
const SHARE_KEY_BIT: u32 = 1 << 23;
const ACCEPTED: u8 = b'+';
const COPY_BYTES: usize = 8 << 10;

pub(super) struct Forwarder {
    pub(super) port: Arc<RedisPort>,
    pub(super) tls: TlsDirectory,
    pub(super) limiter: Arc<ConnectionLimiter>,
    /// Members of other shards listen on the same port.
    pub(super) own_port: u16,
    /// The last leader that was reached, and its address.
    pub(super) leader: Locked<Option<(u64, SocketAddr)>>,
}

pub(super) struct Upstream {
    stream: Box<dyn Stream>,
    /// Resolves when the other member no longer serves the tenant.
    lost: BoxFuture<'static, ()>,
    /// Set if the other member is this member's leader.
    follower: Option<FollowerTerm>,
    /// A forwarded connection is never shed and has two descriptors, so both count against its tenant's share.
    _slots: ([Share; 2], ConnectionSlot),
}

impl Forwarder {
    /// Reads the opening of another member.
    pub(super) async fn accept(&self, stream: &mut Box<dyn Stream>) -> io::Result<Origin> {
        let shard = stream.read_u32().await?;
        let expects_leader = stream.read_u8().await? != 0;
        if shard != self.port.data.relay.shard() || (expects_leader && self.port.data.app.leader().own_term().is_none()) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        stream.write_u8(ACCEPTED).await?;
        stream.flush().await?;
        Ok(if expects_leader { Origin::Follower } else { Origin::OtherShard })
    }

    /// Connects to the next hop. Returns `None` if this member serves the caller.
    pub(super) async fn route(
        &self,
        caller: &Caller,
        origin: Origin,
        client: Option<Addresses>,
        activity: &ConnectionActivity,
    ) -> Result<Option<Upstream>, Failure> {
        let data = &self.port.data;
        let deadline = data.app.deadline(None)?;
        loop {
            let share_key = match caller {
                Caller::Local(_) if origin == Origin::Follower || data.app.leader().own_term().is_some() => return Ok(None),
                Caller::Local(principal) => data.app.storage_id(principal),
                Caller::Remote(_) if !data.relay.knows_other_shards() => {
                    return Err(Failure::new(
                        Code::TokenInvalid,
                        "the token is for another shard; connect to a member of that shard",
                    ));
                }
                Caller::Remote(_) if origin.is_member() => return Err(app::moving()),
                Caller::Remote(destination) => TenantId(destination.share_key.0 | SHARE_KEY_BIT >> 1),
            };
            let overloaded = || {
                Failure::new(
                    Code::Overloaded,
                    "this member forwards too many connections of the tenant; open fewer",
                )
            };
            let share = || {
                data.app
                    .tenant_memory(TenantId(share_key.0 | SHARE_KEY_BIT))
                    .wait_slot()
                    .map_err(|_| overloaded())
            };
            let shares = [share()?, share()?];
            let slot = timeout(CONNECT_TIMEOUT, self.limiter.acquire_slot([0; 4].into()))
                .await
                .map_err(|_| overloaded())?;
            let follower = matches!(caller, Caller::Local(_)).then(|| data.app.leader().follower_term());
            let announcement = client.map(|client| client.announcement(follower));
            match timeout(CONNECT_TIMEOUT, self.connect(caller, announcement.as_deref(), &slot, deadline)).await {
                Ok(Some((stream, lost))) => {
                    activity.set_upstream(slot.activity());
                    return Ok(Some(Upstream {
                        stream,
                        lost,
                        follower,
                        _slots: (shares, slot),
                    }));
                }
                _ if Instant::now() >= deadline => {
                    let detail = "the tenant's shard has no leader, or the leader's Redis port (--redis-listen) is off or cannot be reached; try again";
                    return Err(Failure::new(Code::NoLeader, detail));
                }
                _ => *self.leader.lock() = None,
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn connect(
        &self,
        caller: &Caller,
        announcement: Option<&str>,
        slot: &ConnectionSlot,
        deadline: Instant,
    ) -> Option<(Box<dyn Stream>, BoxFuture<'static, ()>)> {
        let relay = &self.port.data.relay;
        let locator = self.port.data.app.leader();
        if let Caller::Remote(destination) = caller {
            let (host, lost) = relay.member_of(destination.shard).await?;
            let (stream, _) = self
                .open((host, self.own_port), destination.shard, false, announcement, slot)
                .await
                .ok()?;
            return Some((stream, lost.boxed()));
        }
        let leader = locator.id()?;
        let mut lost = locator.replaced(leader).boxed();
        let known = self.leader.lock().filter(|(id, _)| *id == leader);
        let open = async {
            let address = match known {
                Some((_, address)) => address.to_string(),
                None => locator.redis_address(leader, deadline).await?,
            };
            self.open(address, relay.shard(), true, announcement, slot).await.ok()
        };
        let (stream, address) = tokio::select! {
            opened = open => opened?,
            () = &mut lost => return None,
        };
        *self.leader.lock() = Some((leader, address));
        Some((stream, lost))
    }

    async fn open(
        &self,
        address: impl ToSocketAddrs,
        shard: u32,
        expects_leader: bool,
        announcement: Option<&str>,
        slot: &ConnectionSlot,
    ) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
        let tcp = dial_member(address).await?;
        let address = tcp.peer_addr()?;
        let name = ServerName::try_from(MEMBER_SERVER_NAME).map_err(io::Error::other)?;
        limit_buffers(&tcp)?;
        let tcp = TrackedStream::measured(tcp, Arc::clone(slot.activity()));
        let mut stream = Box::new(Box::pin(TlsConnector::from(self.tls.client()).connect(name, tcp)).await?);
        stream.get_mut().1.set_buffer_limit(Some(16 << 10));
        let first_command = announcement.unwrap_or_default().as_bytes();
        stream
            .write_all(&[&shard.to_be_bytes()[..], &[expects_leader.into()], first_command].concat())
            .await?;
        stream.flush().await?;
        if stream.read_u8().await? != ACCEPTED {
            return Err(io::ErrorKind::InvalidData.into());
        }
        // The reply to the announcement is one line.
        while announcement.is_some() && stream.read_u8().await? != b'\n' {}
        Ok((stream, address))
    }

    /// Resolves when the client should connect again: TLS has become required, or this member stays cut off from its leader.
    async fn unfit(&self, origin: Origin, is_own_shard: bool) {
        let mut failed_checks = 0;
        while !self.port.lacks_tls(origin) && failed_checks < 2 {
            sleep(RECHECK_INTERVAL).await;
            failed_checks = if is_own_shard && !self.port.data.app.is_ready() {
                failed_checks + 1
            } else {
                0
            };
        }
    }

    /// Copies the client's bytes until they end, or until this member's term is higher than the one that it has announced.
    async fn send_commands(
        &self,
        commands: &mut (impl AsyncRead + Unpin),
        to_leader: &mut (impl AsyncWrite + Unpin),
        announced: Option<FollowerTerm>,
    ) -> io::Result<()> {
        let mut buffer = Vec::with_capacity(COPY_BYTES);
        while commands.read_buf(&mut buffer).await? > 0 {
            // The check follows the read, so it is later than the start of every command in these bytes.
            if announced.is_some_and(|announced| self.port.data.app.leader().follower_term().term > announced.term) {
                break;
            }
            to_leader.write_all(&buffer).await?;
            to_leader.flush().await?;
            buffer.clear();
        }
        Ok(())
    }

    /// Copies until the leader closes. After `stopped` or a new term, it gets no more commands, so it replies to those that it has and
    /// then closes.
    pub(super) async fn copy(
        &self,
        upstream: Upstream,
        wire: &mut Wire,
        login: &Login,
        origin: Origin,
        stopped: impl Future<Output = ()>,
    ) -> io::Result<()> {
        let Upstream {
            stream,
            lost,
            follower,
            _slots,
        } = upstream;
        let (mut from_leader, mut to_leader) = tokio::io::split(stream);
        let mut received = Vec::new();
        kvfleet_redis::request::encode(&login.call.words, &mut received);
        received.extend_from_slice(&std::mem::take(&mut wire.input.buffer));
        let mut commands = received.as_slice().chain(&mut wire.input.reader);
        let send = async {
            tokio::select! {
                // Whichever side has failed, the replies that are on their way must still be copied.
                _ = self.send_commands(&mut commands, &mut to_leader, follower) => {}
                () = stopped => {}
            }
            // For the same reason.
            let _ = to_leader.shutdown().await;
            std::future::pending().await
        };
        let abandon = async {
            futures::future::select(lost, pin!(self.unfit(origin, matches!(login.caller, Caller::Local(_))))).await;
            sleep(HANDOVER_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            copied = tokio::io::copy(&mut from_leader, &mut wire.output.writer) => copied.map(drop),
            () = send => Ok(()),
            () = abandon => Ok(()),
        }
    }
}
