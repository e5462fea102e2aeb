//! Confirms leadership for a read by asking a majority of the voters for their terms.
//!
//! A later leader needs the votes of a majority, and a member records a vote in its log before it grants it. So if a majority reports no
//! higher term after a read has begun, no later leader had been elected by then. Unlike a heartbeat, the request does not pass through
//! openraft and does not wait for the follower's disk. It renews no lease.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};
use openraft::{RaftMetrics, ServerState, async_runtime::watch::WatchReceiver as _};
use tokio::time::{Instant, timeout_at};

use crate::{
    locked::Locked,
    peer::{Lane, PeerAddress, RpcMethod},
    raft::{
        core::Core,
        engine::{
            encoding::{RpcBody, TermResponse},
            types::Types,
        },
    },
};

/// If a bare majority has not responded after this long, the other voters are asked too.
const HEDGE_DELAY: Duration = Duration::from_millis(1);
/// No check is tried for this long after one has failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct TermCheck(Locked<LastCheck>);

#[derive(Default)]
struct LastCheck {
    /// The voters that responded first. The next check starts with them.
    fastest: Vec<u64>,
    retry_at: Option<Instant>,
}

/// The highest term in which this member has voted or accepted a leader.
pub(crate) fn own_term(core: &Core) -> u64 {
    core.wal.vote().map_or(0, |vote| vote.term)
}

/// Returns the term in which this member leads, if it is the only voter.
pub(crate) fn term_if_alone(core: &Core) -> Option<u64> {
    let metrics = core.raft.metrics();
    let is_alone = |metrics: &&RaftMetrics<Types>| matches!(metrics.membership_config.membership().get_joint_config().as_slice(), [voters] if voters.len() == 1);
    let (term, _) = Some(&*metrics.borrow_watched()).filter(is_alone).and_then(other_voters)?;
    (own_term(core) == term).then_some(term)
}

/// Returns the term in which this member leads, if it and `follower` are a majority.
pub(super) fn term_if_majority_with(core: &Core, follower: u64) -> Option<u64> {
    let term = majority_term(&core.raft.metrics().borrow_watched(), follower)?;
    (term == own_term(core)).then_some(term)
}

fn majority_term(metrics: &RaftMetrics<Types>, follower: u64) -> Option<u64> {
    let voters = led_voters(metrics)?;
    (voters.len() <= 3 && follower != metrics.id && voters.contains(&follower)).then_some(metrics.current_term)
}

impl TermCheck {
    /// Returns the term in which this member was still the leader at the time of the call, or `None` if the check cannot tell.
    pub(crate) async fn confirm(&self, core: &Core) -> Option<u64> {
        let (term, mut peers) = other_voters(&core.raft.metrics().borrow_watched())?;
        {
            let last = self.0.lock();
            if own_term(core) != term || last.retry_at.is_some_and(|at| Instant::now() < at) {
                return None;
            }
            peers.sort_by_key(|peer| !last.fastest.contains(&peer.id));
        }
        let fastest = ask_majority(core, term, &peers).await;
        let confirmed = fastest.is_some();
        *self.0.lock() = LastCheck {
            fastest: fastest.unwrap_or_default(),
            retry_at: (!confirmed).then(|| Instant::now() + RETRY_DELAY),
        };
        confirmed.then_some(term)
    }
}

/// The voters, if this member leads and is a voter of a configuration that is not joint.
fn led_voters(metrics: &RaftMetrics<Types>) -> Option<&BTreeSet<u64>> {
    let [voters] = metrics.membership_config.membership().get_joint_config().as_slice() else {
        return None;
    };
    (metrics.state == ServerState::Leader && voters.contains(&metrics.id)).then_some(voters)
}

/// The term and the other voters, under the conditions of [`led_voters`].
fn other_voters(metrics: &RaftMetrics<Types>) -> Option<(u64, Vec<PeerAddress>)> {
    let membership = metrics.membership_config.membership();
    let others = led_voters(metrics)?.iter().filter(|id| **id != metrics.id);
    let peers = others.map(|id| Some(membership.get_node(id)?.peer_address(*id)));
    Some((metrics.current_term, peers.collect::<Option<_>>()?))
}

/// Returns the first of `peers` that form a majority with this member and have no higher term.
async fn ask_majority(core: &Core, term: u64, peers: &[PeerAddress]) -> Option<Vec<u64>> {
    let needed = peers.len().div_ceil(2);
    let started = Instant::now();
    let deadline = started + core.settings.short_lease();
    let mut calls = FuturesUnordered::new();
    let mut confirmed = Vec::with_capacity(needed);
    let mut unasked = peers.iter();
    for peer in unasked.by_ref().take(needed) {
        calls.push(ask(core, peer, term, deadline));
    }
    while confirmed.len() < needed {
        let response = match unasked.len() {
            0 => calls.next().await?,
            _ => timeout_at(started + HEDGE_DELAY, calls.next()).await.unwrap_or(Some(None))?,
        };
        match response {
            Some(id) => confirmed.push(id),
            None => unasked.by_ref().for_each(|peer| calls.push(ask(core, peer, term, deadline))),
        }
    }
    Some(confirmed)
}

/// Returns the peer's id if it has no higher term.
async fn ask(core: &Core, peer: &PeerAddress, term: u64, deadline: Instant) -> Option<u64> {
    let response = core.transport.call(peer, Lane::Control, RpcMethod::Term, Bytes::new(), deadline);
    let response = TermResponse::decode(response.await.ok()?).ok()?;
    (response.term <= term).then_some(peer.id)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use super::*;
    use crate::raft::engine::types::{Member, Membership, StoredMembership};

    /// The metrics of member 1, in a group whose remaining members of five are learners.
    fn metrics(state: ServerState, configurations: &[&[u64]]) -> RaftMetrics<Types> {
        let configurations = configurations.iter().map(|voters| voters.iter().copied().collect()).collect();
        let members: BTreeMap<_, _> = (1..=5).map(|id| (id, Member::default())).collect();
        let mut metrics = RaftMetrics::<Types>::new_initial(1);
        metrics.state = state;
        metrics.membership_config = Arc::new(StoredMembership::new(None, Membership::new(configurations, members).unwrap()));
        metrics
    }

    fn asked(state: ServerState, configurations: &[&[u64]]) -> Option<Vec<u64>> {
        other_voters(&metrics(state, configurations)).map(|(_, peers)| peers.iter().map(|peer| peer.id).collect())
    }

    /// The members that are a majority together with member 1.
    fn partners(state: ServerState, configurations: &[&[u64]]) -> Vec<u64> {
        let metrics = metrics(state, configurations);
        (1..=6).filter(|id| majority_term(&metrics, *id).is_some()).collect()
    }

    #[test]
    fn one_follower_confirms_only_as_one_of_at_most_three_voters() {
        assert_eq!(partners(ServerState::Leader, &[&[1, 2, 3]]), [2, 3]);
        assert_eq!(partners(ServerState::Leader, &[&[1, 2]]), [2]);
        assert!(partners(ServerState::Leader, &[&[1, 2, 3, 4]]).is_empty());
        assert!(partners(ServerState::Leader, &[&[1, 2, 3], &[1, 4, 5]]).is_empty());
        assert!(partners(ServerState::Leader, &[&[2, 3, 4]]).is_empty());
        assert!(partners(ServerState::Follower, &[&[1, 2, 3]]).is_empty());
    }

    #[test]
    fn only_a_voting_leader_of_one_configuration_checks_terms() {
        assert_eq!(asked(ServerState::Leader, &[&[1, 2, 3]]), Some(vec![2, 3]));
        assert_eq!(asked(ServerState::Leader, &[&[1, 2, 3], &[1, 4, 5]]), None);
        assert_eq!(asked(ServerState::Leader, &[&[2, 3, 4]]), None);
        assert_eq!(asked(ServerState::Follower, &[&[1, 2, 3]]), None);
    }
}
