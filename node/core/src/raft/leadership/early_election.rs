//! Elects a new leader before the election timeout when the connection from the leader has ended (docs/internals/adr/0001).
//!
//! A closed connection does not prove that the leader is dead, so it only shortens the lease. A member campaigns and votes early only if
//! its own connection ended, and nothing has arrived from the leader for the short lease since. If no early election succeeds, openraft's
//! election timer runs as usual.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use openraft::{
    async_runtime::watch::WatchReceiver as _,
    raft::{VoteRequest, VoteResponse},
};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::{
    peer::{Lane, PeerAddress, RpcMethod},
    raft::{
        core::{Core, follower_lease::LostLeader},
        engine::{
            encoding::RpcBody,
            types::{LogId, Types, Vote, vote},
        },
    },
};

/// Limit on pre-vote rounds after one loss. They span one lease, and so end at about the time that the election timer starts its own.
const MAX_ROUNDS: u32 = 24;

/// Proof that this member may vote in the term after that of its lost leader. Appends wait while it exists.
struct EarlyVote<'a> {
    leader: LostLeader<'a>,
    last_log_id: Option<LogId>,
}

impl<'a> EarlyVote<'a> {
    async fn acquire(core: &'a Core) -> Option<Self> {
        let leader = core.follower_lease.lost_leader().await?;
        if leader.lost_at.elapsed() < core.settings.short_lease() {
            return None;
        }
        let state = core
            .raft
            .with_raft_state(|state| (*state.vote_ref(), state.log_ids.last().copied()));
        let (current, last_log_id) = state.await.ok()?;
        // Another vote means that a leadership transfer or an election has already begun.
        (current == leader.vote).then_some(EarlyVote { leader, last_log_id })
    }

    async fn acquire_for(core: &'a Core, request: &VoteRequest<Types>) -> Option<Self> {
        let early = EarlyVote::acquire(core).await?;
        (request.vote.leader_id.term > early.leader.vote.leader_id.term).then_some(early)
    }
}

/// Responds to a pre-vote request. Returns `None` to ignore it.
pub(crate) async fn handle_pre_vote(core: &Core, request: VoteRequest<Types>) -> Option<VoteResponse<Types>> {
    if let Some(EarlyVote { leader, last_log_id }) = EarlyVote::acquire_for(core, &request).await {
        return Some(VoteResponse::new(leader.vote, last_log_id, request.last_log_id >= last_log_id));
    }
    if !core.silence.allows_pre_vote() {
        return None;
    }
    core.raft.pre_vote(request).await.ok()
}

/// Responds to a vote request. Returns `None` if openraft has stopped.
pub(crate) async fn handle_vote(core: &Core, mut request: VoteRequest<Types>) -> Option<VoteResponse<Types>> {
    let early = EarlyVote::acquire_for(core, &request).await;
    // openraft skips its check of the full lease, and no other check, for a transfer from the leader that this member follows.
    if let Some(early) = &early {
        request.leadership_transfer_from = Some(early.leader.vote);
    } else if let Some(leader) = &mut request.leadership_transfer_from {
        // A transfer's vote is for the term after that of the leader that requested it. A delayed one cannot depose a later leader,
        // because a term has only one.
        *leader = core.raft.with_raft_state(|state| *state.vote_ref()).await.ok()?;
    }
    let response = core.raft.vote(request).await;
    drop(early);
    response.ok()
}

/// Campaigns once after each loss of the leader's connection, until the task is aborted.
pub(crate) async fn run(core: Arc<Core>) {
    loop {
        let lost_at = core.follower_lease.wait_for_loss(core.settings.heartbeat_interval).await;
        let campaign_once = async {
            campaign(&core, lost_at + core.settings.short_lease()).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = core.follower_lease.wait_for_renewal() => {}
            () = campaign_once => {}
        }
    }
}

async fn campaign(core: &Core, start: Instant) {
    let Some(leader) = core.follower_lease.lost_leader().await.map(|leader| leader.vote) else {
        return;
    };
    let mut voters = core.voters();
    if !voters.remove(&core.settings.id) || core.is_removed() {
        return;
    }
    voters.remove(&leader.leader_id.voted_for);
    let peers: Vec<_> = voters.into_iter().filter_map(|id| core.address_of(id)).collect();
    connect(core, &peers, start).await;
    sleep_until(start).await;
    for _ in 0..MAX_ROUNDS {
        let Some(last_log_id) = EarlyVote::acquire(core).await.map(|early| early.last_log_id) else {
            return;
        };
        if wins_pre_vote(core, &peers, leader, last_log_id).await {
            return elect(core).await;
        }
        sleep(core.settings.lease() / MAX_ROUNDS).await;
    }
}

/// Opens the connections that the election and the first writes need. Followers rarely call each other.
async fn connect(core: &Core, peers: &[PeerAddress], deadline: Instant) {
    let mut pings = Vec::new();
    for peer in peers {
        for lane in [Lane::Control, Lane::Log, Lane::Calls] {
            pings.push(core.transport.call(peer, lane, RpcMethod::Ping, Bytes::new(), deadline));
        }
    }
    join_all(pings).await;
}

/// Runs one pre-vote round. All survivors do so at the same time, so to avoid a split vote a member wins only if no response comes from a
/// better candidate: one with a later last entry, or with the same entry and a lower id.
async fn wins_pre_vote(core: &Core, peers: &[PeerAddress], leader: Vote, last_log_id: Option<LogId>) -> bool {
    let id = core.settings.id;
    let request = VoteRequest::<Types>::new(vote(leader.leader_id.term.saturating_add(1), id, false), last_log_id).encode();
    let timeout = Instant::now() + core.settings.lease();
    let mut responses = FuturesUnordered::new();
    for peer in peers {
        let call = core
            .transport
            .call(peer, Lane::Control, RpcMethod::PreVote, request.clone(), timeout);
        responses.push(async move { (peer.id, call.await) });
    }
    let mut granted = BTreeSet::from([id]);
    let mut deadline = timeout;
    while let Ok(Some((voter, response))) = timeout_at(deadline, responses.next()).await {
        let Some(response) = response.ok().and_then(|body| VoteResponse::<Types>::decode(body).ok()) else {
            continue;
        };
        if (response.last_log_id, Reverse(voter)) > (last_log_id, Reverse(id)) {
            return false;
        }
        if response.vote_granted {
            granted.insert(voter);
        }
        // The remaining voters may be better candidates, or unreachable. Wait for them only briefly.
        if is_quorum(core, &granted) {
            deadline = deadline.min(Instant::now() + core.settings.lease() / 4);
        }
    }
    is_quorum(core, &granted)
}

/// During a membership change, a quorum is a majority of both configurations.
fn is_quorum(core: &Core, members: &BTreeSet<u64>) -> bool {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let mut configurations = metrics.membership_config.membership().get_joint_config().iter();
    configurations.all(|voters| voters.intersection(members).count() > voters.len() / 2)
}

/// Starts the election, unless the leader has returned or another member has started one during the pre-vote.
async fn elect(core: &Core) {
    let Some(early) = EarlyVote::acquire(core).await else { return };
    let leader = early.leader.vote.leader_id.voted_for;
    tracing::info!(
        leader = %leader,
        "a majority has lost its connection to the leader; starting an election"
    );
    if core.raft.trigger().elect(false).await.is_ok() {
        // The trigger only queues the election. This call returns once openraft has processed it.
        let _ = core.raft.with_raft_state(|_| ()).await;
    }
    drop(early);
}
