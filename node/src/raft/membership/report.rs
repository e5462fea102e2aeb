//! The members and their change, as people are shown them. In: what the leader knows. Out: the contract's types. Absent: any decision.

use std::time::SystemTime;

use kvfleet_api::admin::{ChangeKind, ChangeStage, MemberAddress, MemberStanding, MembershipChange, Role};

use super::{
    carry_out::{Changes, Stage},
    check,
    standing::standing,
};
use crate::raft::core::Core;
use crate::raft::engine::encoding::Change;
use crate::raft::leadership::status::GroupStatus;

pub(crate) fn standings(core: &Core) -> Vec<MemberStanding> {
    let status = GroupStatus::of(core);
    let seen = standing(core);
    let leader = status.leader.map(|leader| leader.id);
    let heard = |id| seen.as_ref()?.others.get(&id)?.heard;
    let skew = |id| match leader == Some(id) {
        true => Some(status.clock_skew_ms),
        false => core.transport.clock().skew_of(id),
    };
    let standing_of = |member: MemberAddress| MemberStanding {
        role: if leader == Some(member.id) {
            Role::Primary
        } else if member.voter {
            Role::Follower
        } else {
            Role::Learner
        },
        lag: seen.as_ref().map(|seen| seen.lag(member.id)),
        lag_bytes: seen.as_ref().map(|seen| seen.behind(member.id).bytes),
        caught_up: seen.as_ref().is_some_and(|seen| check::caught_up(seen, member.id).is_ok()),
        heard_ms: heard(member.id).map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        clock_skew_ms: seen.as_ref().and_then(|_| skew(member.id)),
        id: member.id,
        name: member.name,
        peer: member.peer,
        voter: member.voter,
    };
    status.members.into_iter().map(standing_of).collect()
}

pub(crate) fn running_change(changes: &Changes) -> Option<MembershipChange> {
    let running = changes.running().clone()?;
    let (kind, id, replaces) = match &running.change {
        Change::AddLearner(member) => (ChangeKind::AddLearner, member.id, None),
        Change::Promote { id } => (ChangeKind::Promote, *id, None),
        Change::Remove { id } => (ChangeKind::Remove, *id, None),
        Change::Replace { old, new } => (ChangeKind::Replace, new.id, Some(*old)),
    };
    let (stage, behind) = match *running.stage.borrow() {
        Stage::Adding => (ChangeStage::Adding, None),
        Stage::CatchingUp { behind } => (ChangeStage::CatchingUp, Some(behind)),
        Stage::Committing => (ChangeStage::Committing, None),
    };
    let since = running.since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Some(MembershipChange {
        kind,
        id,
        replaces,
        since_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
        stage,
        entries_behind: behind.map(|behind| behind.entries),
        bytes_behind: behind.map(|behind| behind.bytes),
    })
}
