//! Pure function that decides how far the log may be purged, and for which members it is not retained any more.

use std::collections::BTreeSet;

use crate::raft::snapshot::transfers::SnapshotTarget;

/// Another member's replication progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Follower {
    pub(super) id: u64,
    /// The first index that the member is not known to have. `None` while its progress is unknown.
    pub(super) first_missing: Option<u64>,
}

/// The observations of one check.
#[derive(Clone, Debug)]
pub(super) struct PurgeInput {
    /// Entries below are already purged.
    pub(super) first_index: u64,
    /// Entries below are applied, and therefore committed.
    pub(super) applied: u64,
    /// Entries below are durable in the state machine.
    pub(super) durable: u64,
    /// The first needed index, as reported by a leader or computed here earlier.
    pub(super) reported_needed: u64,
    /// The other members. `None` unless this member is the leader.
    pub(super) members: Option<Vec<Follower>>,
    pub(super) target: Option<SnapshotTarget>,
    /// Entries from here on are always kept.
    pub(super) min_kept_from: u64,
    /// Entries below are not retained for any member.
    pub(super) max_held_from: u64,
}

impl PurgeInput {
    /// The snapshot target, once it has installed its snapshot and can be treated like any other member.
    pub(super) fn caught_up_target(&self) -> Option<u64> {
        let target = self.target?;
        let installed = |member: &Follower| member.id == target.member && member.first_missing >= Some(target.needs_from);
        self.members.as_ref()?.iter().any(installed).then_some(target.member)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PurgePlan {
    /// No member for which the log is retained needs entries below. 0 if unknown.
    pub(super) first_needed: u64,
    /// The first index to keep.
    pub(super) purge_to: u64,
    /// Members for which this check stops retaining the log.
    pub(super) abandoned: Vec<Follower>,
}

/// `abandoned` tracks the members of unknown progress for which the log has already been retained up to the limit.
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

/// The first index to retain for a member, or `None` if the log is of no use to it.
fn needs_from(input: &PurgeInput, member: &Follower, abandoned: &BTreeSet<u64>) -> Option<u64> {
    let after_snapshot = input
        .target
        .filter(|target| target.member == member.id)
        .map(|target| target.needs_from);
    match member.first_missing {
        Some(first) if first >= input.first_index => Some(first),
        // The member lacks purged entries, so it needs a snapshot and the entries after it.
        Some(_) => after_snapshot,
        None if after_snapshot.is_some() => after_snapshot,
        None => (!abandoned.contains(&member.id)).then_some(input.first_index),
    }
}

#[cfg(test)]
mod tests;
