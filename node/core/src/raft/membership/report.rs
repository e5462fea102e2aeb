//! Converts the members and the running membership change to admin API types.

use std::time::SystemTime;

use kvfleet_api::admin::{ChangeKind, ChangeStage, MemberAddress, MemberInfo, MembershipChange, Role};

use super::{
    check,
    progress::group_progress,
    removal::committed_membership,
    runner::{ChangeRunner, Stage},
};
use crate::raft::core::Core;
use crate::raft::engine::{encoding::MemberChange, types::members};
use crate::raft::leadership::status::GroupStatus;

pub(crate) fn member_statuses(core: &Core) -> Vec<MemberInfo> {
    let committed = members(&committed_membership(core).membership);
    let mut status = GroupStatus::of(core);
    let group = group_progress(core);
    // The operator deletes a member that the leader does not list. Until its removal is committed, another leader could undo that.
    for member in committed.into_iter().filter(|_| group.is_some()) {
        if let Err(position) = status.members.binary_search_by_key(&member.id, |listed| listed.id) {
            status.members.insert(position, member);
        }
    }
    let leader = status.leader.map(|leader| leader.id);
    let last_ack = |id| group.as_ref()?.peers.get(&id)?.last_ack;
    let skew = |id| {
        if leader == Some(id) {
            Some(status.clock_skew_ms)
        } else {
            core.transport.clock().skew_of(id)
        }
    };
    let status_of = |member: MemberAddress| MemberInfo {
        role: if leader == Some(member.id) {
            Role::Primary
        } else if member.voter {
            Role::Follower
        } else {
            Role::Learner
        },
        lag: group.as_ref().map(|group| group.lag(member.id)),
        lag_bytes: group.as_ref().map(|group| group.backlog(member.id).bytes),
        caught_up: group.as_ref().is_some_and(|group| check::check_caught_up(group, member.id).is_ok()),
        heard_ms: last_ack(member.id).map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        clock_skew_ms: group.as_ref().and_then(|_| skew(member.id)),
        id: member.id,
        name: member.name,
        peer: member.peer,
        voter: member.voter,
    };
    status.members.into_iter().map(status_of).collect()
}

pub(crate) fn running_change(changes: &ChangeRunner) -> Option<MembershipChange> {
    let running = changes.running().clone()?;
    let (kind, id, replaces) = match &running.change {
        MemberChange::AddLearner(member) => (ChangeKind::AddLearner, member.id, None),
        MemberChange::Promote { id } => (ChangeKind::Promote, *id, None),
        MemberChange::Remove { id } => (ChangeKind::Remove, *id, None),
        MemberChange::Replace { old, new } => (ChangeKind::Replace, new.id, Some(*old)),
    };
    let (stage, backlog) = match *running.stage.borrow() {
        Stage::Adding => (ChangeStage::Adding, None),
        Stage::CatchingUp { backlog } => (ChangeStage::CatchingUp, Some(backlog)),
        Stage::Committing => (ChangeStage::Committing, None),
    };
    let since = running.started_at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Some(MembershipChange {
        kind,
        id,
        replaces,
        since_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
        stage,
        entries_behind: backlog.map(|backlog| backlog.entries),
        bytes_behind: backlog.map(|backlog| backlog.bytes),
    })
}
