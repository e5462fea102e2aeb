//! How far the log may be cut. In: what this member has seen of the log, of its own state machine and of the others. Out: an index, and
//! whom the log is held for no longer. Absent: time, openraft, and every effect.

use std::collections::BTreeSet;

use crate::raft::snapshot::transfers::SnapshotTarget;

/// Another member, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Follower {
    pub(super) id: u64,
    /// The first index that it is not known to have; none while the leader knows nothing of it.
    pub(super) first_missing: Option<u64>,
}

/// What one look found. An index is always the first one of what is, or must be, there.
#[derive(Clone, Debug)]
pub(super) struct PurgeInput {
    /// Everything below was dropped already.
    pub(super) first_index: u64,
    /// Everything below is applied, and so committed.
    pub(super) applied: u64,
    /// Everything below is durable in the state machine.
    pub(super) durable: u64,
    /// What a leader has told, or this one knew before.
    pub(super) reported_needed: u64,
    /// The others; none while this member does not lead.
    pub(super) members: Option<Vec<Follower>>,
    pub(super) target: Option<SnapshotTarget>,
    /// From here on the log is kept in any case.
    pub(super) min_kept_from: u64,
    /// Before this, it is held for no member.
    pub(super) max_held_from: u64,
}

impl PurgeInput {
    /// The member that was sent a snapshot, once it has that: from then on it is like the others.
    pub(super) fn caught_up_target(&self) -> Option<u64> {
        let target = self.target?;
        let installed = |member: &Follower| member.id == target.member && member.first_missing >= Some(target.needs_from);
        self.members.as_ref()?.iter().any(installed).then_some(target.member)
    }
}

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PurgePlan {
    /// No member that the log is held for needs anything below. 0 when that is not known.
    pub(super) first_needed: u64,
    /// The first index that stays.
    pub(super) purge_to: u64,
    /// For whom the log is held no longer, as of this look.
    pub(super) abandoned: Vec<Follower>,
}

/// `given_up` are members of which nothing is known, and that the log has been held for in vain.
pub(super) fn plan(input: PurgeInput, abandoned: &mut BTreeSet<u64>) -> PurgePlan {
    let mut first_needed = 0;
    let mut newly_abandoned = Vec::new();
    if let Some(members) = &input.members {
        abandoned.retain(|id| members.iter().any(|member| member.id == *id && member.first_missing.is_none()));
        first_needed = input.applied;
        for member in members {
            let Some(needs_from) = needs_from(&input, member, abandoned) else {
                continue;
            };
            if needs_from < input.max_held_from {
                newly_abandoned.push(*member);
                if member.first_missing.is_none() {
                    abandoned.insert(member.id);
                }
            } else {
                first_needed = first_needed.min(needs_from);
            }
        }
    } else {
        abandoned.clear();
    }
    let desired = first_needed.max(input.reported_needed).max(input.max_held_from);
    PurgePlan {
        first_needed,
        purge_to: desired.min(input.durable).min(input.min_kept_from),
        abandoned: newly_abandoned,
    }
}

/// From where on the log is held for a member; none when it is of no use to it.
fn needs_from(input: &PurgeInput, member: &Follower, abandoned: &BTreeSet<u64>) -> Option<u64> {
    let after_snapshot = input
        .target
        .filter(|target| target.member == member.id)
        .map(|target| target.needs_from);
    match member.first_missing {
        Some(first) if first >= input.first_index => Some(first),
        // It lacks what is gone: a snapshot, and what comes after it.
        Some(_) => after_snapshot,
        None if after_snapshot.is_some() => after_snapshot,
        None => (!abandoned.contains(&member.id)).then_some(input.first_index),
    }
}

#[cfg(test)]
#[allow(clippy::indexing_slicing)]
mod tests;
