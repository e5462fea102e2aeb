//! Finds the leader and its Redis port, and reports when it changes.

use tokio::time::Instant;

use super::{
    core::leader::wait_until,
    engine::encoding::{RedisPortResponse, RpcBody},
    group::Group,
    membership::progress,
    read::{
        follower_check::{FollowerTerm, forwarded_point},
        point::ReadPoint,
    },
};
use crate::peer::{Lane, RpcMethod};

/// The part of a group that the Redis port needs to route its connections.
pub struct LeaderLocator<'a>(&'a Group);

impl Group {
    pub fn leader_locator(&self) -> LeaderLocator<'_> {
        LeaderLocator(self)
    }
}

impl LeaderLocator<'_> {
    /// Returns the current term if this member leads in it, as far as it knows.
    pub fn own_term(&self) -> Option<u64> {
        self.0.parts.core.leadership.borrow().own_term()
    }

    pub fn id(&self) -> Option<u64> {
        self.0.parts.core.leadership.borrow().leader
    }

    /// Resolves when this member does not lead in `term`, or has been without a quorum for so long that another member may.
    pub fn deposed(&self, term: u64) -> impl Future<Output = ()> + Send + use<> {
        let mut leadership = self.0.parts.core.leadership.subscribe();
        let grace = 5 * self.0.election_timeout();
        async move {
            loop {
                wait_until(&mut leadership, |now| now.own_term() != Some(term) || !now.has_quorum).await;
                if leadership.has_changed().is_err() {
                    return;
                }
                let settled = tokio::time::timeout(grace, leadership.wait_for(|now| now.own_term() != Some(term) || now.has_quorum)).await;
                if !matches!(settled, Ok(Ok(now)) if now.own_term() == Some(term) && now.has_quorum) {
                    return;
                }
            }
        }
    }

    /// Resolves when another member than `leader` is known to lead.
    pub fn replaced(&self, leader: u64) -> impl Future<Output = ()> + Send + use<> {
        let mut leadership = self.0.parts.core.leadership.subscribe();
        async move { wait_until(&mut leadership, |now| now.leader.is_some_and(|id| id != leader)).await }
    }

    /// This member's id, and the highest term that it knows.
    pub fn follower_term(&self) -> FollowerTerm {
        FollowerTerm::of(&self.0.parts.core)
    }

    /// Returns a point for a linearizable read that `follower` has forwarded, without contacting any member. Returns `None` unless this
    /// member leads and the two are a majority.
    pub fn forwarded_read(&self, follower: FollowerTerm) -> Option<ReadPoint> {
        forwarded_point(&self.0.parts.core, follower)
    }

    /// Counts the live followers that have stored the log up to `index`. Returns 0 unless this member leads.
    pub fn followers_with(&self, index: u64) -> usize {
        progress::followers_with(&self.0.parts.core, index)
    }

    pub fn set_redis_port(&self, port: u16) {
        *self.0.parts.redis_port.lock() = port;
    }

    /// Returns the Redis port of another member as `host:port`, or `None` if it has none or does not respond.
    pub async fn redis_address(&self, member: u64, deadline: Instant) -> Option<String> {
        let core = &self.0.parts.core;
        let peer = core.peers().into_iter().find(|peer| peer.id == member)?;
        let response = core
            .transport
            .call(&peer, Lane::Calls, RpcMethod::RedisPort, bytes::Bytes::new(), deadline)
            .await;
        let port = RedisPortResponse::decode(response.ok()?).ok()?.port;
        let (host, _) = peer.address.rsplit_once(':')?;
        (port != 0).then(|| format!("{host}:{port}"))
    }
}
