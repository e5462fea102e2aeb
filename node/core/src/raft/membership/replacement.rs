//! Decides on the leader whether a member may set its data aside and rejoin under a new id. The request comes from a member that is
//! quarantined, blank or out of contact with its group.
//!
//! A damaged copy may be the last copy of some data, so it is released only while the group can do without it. That requires at least three
//! voters, no membership change in progress, and every other voter to have responded within two heartbeats and to have all entries
//! committed at the time of the request.

use std::time::Duration;

use openraft::{Instant as _, RaftMetrics, async_runtime::watch::WatchReceiver as _};
use tokio::time::Instant;

use crate::raft::core::Core;
use crate::raft::engine::{
    encoding::{ReadIndex, ReleaseRequest, ReleaseResponse},
    types::{LogId, Types, members},
};
use crate::raft::read::linearizable::heartbeat_read_index;

/// With fewer voters a lost copy cannot be spared.
const MIN_VOTERS: usize = 3;

/// Handles a release request. `sender` is the current id of the requesting member.
pub(crate) async fn release(core: &Core, sender: u64, request: ReleaseRequest) -> ReleaseResponse {
    let leadership = *core.leadership.borrow();
    if !leadership.is_leader {
        let leader = leadership.leader.filter(|leader| *leader != core.settings.id);
        return ReleaseResponse::NotLeader(leader.and_then(|leader| core.address_of(leader)));
    }
    // A deposed leader must not allow any member to set its data aside.
    let deadline = Instant::now() + core.settings.grace();
    let read = tokio::time::timeout_at(deadline, heartbeat_read_index(core, Duration::ZERO)).await;
    if !matches!(read, Ok(ReadIndex::At { .. })) {
        return ReleaseResponse::NotLeader(None);
    }
    let ReleaseRequest { old, name, check_only } = request;
    let mut metrics = core.raft.metrics();
    let (old, committed) = {
        let current = metrics.borrow_and_update();
        if !is_settled(&current) {
            return ReleaseResponse::Refused("a membership change is in progress".to_owned());
        }
        let members = members(current.membership_config.membership());
        let is_member = |id: u64| members.iter().any(|member| member.id == id);
        let found = match old {
            Some(old) if is_member(old) => Some(old),
            Some(_) => return ReleaseResponse::NotMember,
            None if is_member(sender) => return ReleaseResponse::StillMember,
            // Prefer the voter: a learner that was lost while catching up has the same name.
            None => {
                let same_name = members.iter().filter(|member| member.name == name);
                same_name.max_by_key(|member| member.voter).map(|member| member.id)
            }
        };
        match found {
            None => return ReleaseResponse::NotMember,
            Some(_) if check_only => return ReleaseResponse::StillMember,
            Some(old) if old == core.settings.id => {
                return ReleaseResponse::Refused(format!("the member named {name} leads the group: it is alive"));
            }
            Some(old) if !members.iter().any(|member| member.id == old && member.voter) => {
                return ReleaseResponse::Refused(format!("the member named {name} does not vote (yet); remove it instead"));
            }
            Some(old) => (old, current.cluster_committed),
        }
    };
    // An active member responds within one election timeout, even to a new leader.
    tokio::time::sleep(core.settings.election_timeout).await;
    let deadline = Instant::now() + core.settings.grace();
    loop {
        let problem = release_blocker(core, &metrics.borrow_and_update(), old, committed);
        match problem {
            None => return ReleaseResponse::Granted { replaces: old },
            Some(problem) if Instant::now() >= deadline => return ReleaseResponse::Refused(problem),
            Some(_) => {}
        }
        let next = deadline.min(Instant::now() + core.settings.heartbeat_interval);
        if let Ok(Err(_)) = tokio::time::timeout_at(next, metrics.changed()).await {
            return ReleaseResponse::NotLeader(None);
        }
    }
}

/// The reason why the group cannot do without `old`, if any.
fn release_blocker(core: &Core, current: &RaftMetrics<Types>, old: u64, committed: Option<LogId>) -> Option<String> {
    let not_leader = || Some("the contacted member is not the leader any more".to_owned());
    let Some(matched) = &current.replication else { return not_leader() };
    let Some(acked) = &current.heartbeat else { return not_leader() };
    if !is_settled(current) {
        return Some("a membership change is in progress".to_owned());
    }
    let voters: Vec<u64> = current.membership_config.voter_ids().collect();
    if voters.len() < MIN_VOTERS {
        return Some(format!(
            "the group has {} voters: with fewer than {MIN_VOTERS} no copy can be spared; restore this member's data",
            voters.len()
        ));
    }
    let max_age = core.settings.recent_ack();
    let age = |id: &u64| acked.get(id).and_then(Option::as_ref).map(|at| at.elapsed());
    if age(&old).is_some_and(|age| age <= max_age) {
        return Some(format!("member {old} is still active: stop it before it is replaced"));
    }
    voters.iter().filter(|id| **id != old && **id != core.settings.id).find_map(|id| {
        if age(id).is_none_or(|age| age > max_age) {
            return Some(format!("member {id} is not responding: the group cannot spare another copy"));
        }
        let behind = matched.get(id).and_then(Option::as_ref).map(|matched| matched.index) < committed.map(|id| id.index);
        behind.then(|| format!("member {id} has not caught up: the group cannot spare another copy"))
    })
}

/// Whether the last membership change is complete and committed.
pub(super) fn is_settled(current: &RaftMetrics<Types>) -> bool {
    let membership = &current.membership_config;
    membership.membership().get_joint_config().len() == 1 && membership.log_id().as_ref() <= current.cluster_committed.as_ref()
}
