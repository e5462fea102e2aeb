//! The leader's knowledge of each member's replication progress and liveness, as input to the membership rules.

use std::{collections::BTreeMap, fmt, time::Duration};

use bytes::Bytes;
use kvfleet_api::admin::MemberAddress;
use openraft::{Instant as _, async_runtime::watch::WatchReceiver as _};
use tokio::time::Instant;

use crate::{
    peer::{Lane, RpcMethod},
    raft::{core::Core, engine::types::members},
};

#[derive(Clone, Debug)]
pub(super) struct GroupProgress {
    pub(super) leader: u64,
    /// Sorted by id. During joint consensus, a member that votes in either configuration is a voter.
    pub(super) members: Vec<MemberAddress>,
    /// A change of the voters is between its two steps.
    pub(super) is_joint: bool,
    pub(super) last_log_index: u64,
    pub(super) peers: BTreeMap<u64, PeerProgress>,
    /// A member that has not responded for this long is not live.
    pub(super) alive_within: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PeerProgress {
    /// The last log index that the member is known to have stored.
    pub(super) matched: Option<u64>,
    /// Time since the member last responded.
    pub(super) last_ack: Option<Duration>,
    /// Size of the missing entries that the leader still has.
    pub(super) bytes: u64,
    /// The member lacks purged entries, so it must receive a snapshot first.
    pub(super) needs_snapshot: bool,
}

/// The part of the leader's log that a member lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Backlog {
    pub(super) entries: u64,
    pub(super) bytes: u64,
    pub(super) snapshot: bool,
}

impl fmt::Display for Backlog {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Backlog { entries, bytes, snapshot } = self;
        if *snapshot {
            return write!(
                formatter,
                "{entries} entries, some of which the leader has purged, so it is sent the whole state"
            );
        }
        write!(formatter, "{entries} entries of {} KiB", bytes.div_ceil(1 << 10))
    }
}

impl GroupProgress {
    pub(super) fn member(&self, id: u64) -> Option<&MemberAddress> {
        self.members.iter().find(|member| member.id == id)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = u64> + '_ {
        self.members.iter().filter(|member| member.voter).map(|member| member.id)
    }

    pub(super) fn is_voter(&self, id: u64) -> bool {
        self.voters().any(|voter| voter == id)
    }

    pub(super) fn is_live(&self, id: u64) -> bool {
        let last_ack = || self.peers.get(&id).and_then(|peer| peer.last_ack);
        id == self.leader || last_ack().is_some_and(|age| age <= self.alive_within)
    }

    /// Number of entries that the member lacks; all of them if its progress is unknown.
    pub(super) fn lag(&self, id: u64) -> u64 {
        if id == self.leader {
            return 0;
        }
        let matched = self.peers.get(&id).and_then(|peer| peer.matched);
        // Indexes start at 0, so an empty member lacks one more entry than the last index.
        matched.map_or(self.last_log_index.saturating_add(1), |matched| {
            self.last_log_index.saturating_sub(matched)
        })
    }

    /// The whole log if the member's progress is unknown.
    pub(super) fn backlog(&self, id: u64) -> Backlog {
        let peer = self.peers.get(&id).copied().unwrap_or_default();
        Backlog {
            entries: self.lag(id),
            bytes: peer.bytes,
            snapshot: peer.needs_snapshot,
        }
    }

    /// Formats a member as `name (id)`.
    pub(super) fn label(&self, id: u64) -> String {
        match self.member(id) {
            Some(member) => format!("{} ({id})", member.name),
            None => id.to_string(),
        }
    }
}

/// Like [`group_progress`], but pings every member first. A member that has just failed still counts as live for a while, and a change that
/// depends on it would block all writes.
pub(super) async fn probe_progress(core: &Core) -> Option<GroupProgress> {
    group_progress(core)?;
    let deadline = Instant::now() + core.settings.election_timeout;
    let pings = core.peers().into_iter().map(async |peer| {
        let ping = core.transport.call(&peer, Lane::Control, RpcMethod::Ping, Bytes::new(), deadline);
        (peer.id, ping.await.is_ok())
    });
    let results = futures::future::join_all(pings).await;
    let mut group = group_progress(core)?;
    for (id, _) in results.into_iter().filter(|(_, responded)| !responded) {
        group.peers.entry(id).or_default().last_ack = None;
    }
    Some(group)
}

/// Counts the live followers that have stored the log up to `index`. Returns 0 unless this member is the leader.
pub(crate) fn followers_with(core: &Core, index: u64) -> usize {
    let Some(group) = group_progress(core) else { return 0 };
    let has_index = |id: &u64| group.peers.get(id).is_some_and(|peer| peer.matched >= Some(index));
    group.voters().filter(has_index).filter(|id| group.is_live(*id)).count()
}

/// Returns `None` unless this member is the leader.
pub(super) fn group_progress(core: &Core) -> Option<GroupProgress> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let matched = metrics.replication.as_ref()?;
    let acked = metrics.heartbeat.as_ref()?;
    let members = members(metrics.membership_config.membership());
    let first_index = core.wal.purged().map_or(0, |purged| purged.index + 1);
    let peers = members.iter().filter(|member| member.id != core.settings.id).map(|member| {
        let matched = matched.get(&member.id).and_then(|at| at.as_ref()).map(|at| at.index);
        let first_missing = matched.map_or(0, |matched| matched + 1);
        let peer = PeerProgress {
            matched,
            bytes: core.wal.size_from(first_missing).bytes,
            needs_snapshot: first_missing < first_index,
            last_ack: acked.get(&member.id).and_then(|at| at.as_ref()).map(|at| at.elapsed()),
        };
        (member.id, peer)
    });
    Some(GroupProgress {
        leader: core.settings.id,
        peers: peers.collect(),
        members,
        is_joint: metrics.membership_config.get_joint_config().len() > 1,
        last_log_index: metrics.last_log_index.unwrap_or(0),
        alive_within: core.settings.alive_within(),
    })
}
