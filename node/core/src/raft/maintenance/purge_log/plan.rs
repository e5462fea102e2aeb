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
mod tests {
    use super::*;

    fn member(id: u64, first_missing: impl Into<Option<u64>>) -> Follower {
        Follower {
            id,
            first_missing: first_missing.into(),
        }
    }

    /// A leader with entries 100 to 1,000, durable below 950. It keeps at least the last 20 and retains at most the last 600.
    fn leader(members: &[Follower]) -> PurgeInput {
        PurgeInput {
            first_index: 100,
            applied: 1_000,
            durable: 950,
            reported_needed: 0,
            members: Some(members.to_vec()),
            target: None,
            min_kept_from: 980,
            max_held_from: 400,
        }
    }

    fn plan_once(input: PurgeInput) -> PurgePlan {
        plan(input, &mut BTreeSet::new())
    }

    #[test]
    fn replicated_entries_are_purged_except_unflushed_ones_and_the_tail() {
        let all = [member(2, 1_000), member(3, 999)];
        let plan = plan_once(leader(&all));
        assert_eq!(
            (plan.first_needed, plan.purge_to),
            (999, 950),
            "no entry is purged before it is durable"
        );
        let mut durable = leader(&all);
        durable.durable = 1_000;
        assert_eq!(plan_once(durable.clone()).purge_to, 980, "the tail is kept");
        durable.members = Some(Vec::new());
        let plan = plan_once(durable);
        assert_eq!((plan.first_needed, plan.purge_to), (1_000, 980), "a group of one");
    }

    #[test]
    fn log_is_retained_for_a_lagging_member_up_to_the_limit() {
        let lagging = [member(2, 1_000), member(3, 500)];
        let plan = plan_once(leader(&lagging));
        assert_eq!((plan.first_needed, plan.purge_to, plan.abandoned.len()), (500, 500, 0));
        let mut longer = leader(&lagging);
        longer.max_held_from = 501;
        let plan = plan_once(longer);
        assert_eq!(plan.abandoned, [member(3, 500)]);
        assert_eq!(plan.purge_to, 950, "nothing is retained for a member that needs a snapshot");
    }

    #[test]
    fn only_entries_after_its_snapshot_are_retained_for_a_snapshot_target() {
        let lost = [member(2, 1_000), member(3, 50)];
        assert_eq!(plan_once(leader(&lost)).purge_to, 950);
        let mut sending = leader(&lost);
        sending.target = Some(SnapshotTarget {
            member: 3,
            needs_from: 700,
        });
        assert_eq!(plan_once(sending.clone()).purge_to, 700);
        assert_eq!(sending.caught_up_target(), None);
        sending.members = Some(vec![member(2, 1_000), member(3, 700)]);
        assert_eq!(sending.caught_up_target(), Some(3), "the snapshot is installed");
        sending.members = Some(vec![member(2, 1_000), member(3, None)]);
        assert_eq!(plan_once(sending).purge_to, 700, "a new member, too");
    }

    /// A newly elected leader does not know the progress of any member.
    #[test]
    fn log_is_retained_for_a_member_of_unknown_progress_up_to_the_limit() {
        let mut abandoned = BTreeSet::new();
        let unknown = leader(&[member(2, 1_000), member(3, None)]);
        let mut within_limit = unknown.clone();
        within_limit.max_held_from = 100;
        assert_eq!(plan(within_limit.clone(), &mut abandoned).purge_to, 100);
        let over_limit = plan(unknown.clone(), &mut abandoned);
        assert_eq!((over_limit.purge_to, over_limit.abandoned.len()), (950, 1));
        within_limit.first_index = 950;
        within_limit.durable = 970;
        let after = plan(within_limit.clone(), &mut abandoned);
        assert_eq!(after.purge_to, 970, "the member stays abandoned");
        assert!(after.abandoned.is_empty(), "it is reported only once");
        within_limit.members = Some(vec![member(2, 1_000), member(3, 960)]);
        assert_eq!(plan(within_limit, &mut abandoned).purge_to, 960, "until the member responds");
        assert!(abandoned.is_empty());
    }

    #[test]
    fn follower_purges_to_the_reported_index_or_the_retention_limit() {
        let mut follower = leader(&[]);
        follower.members = None;
        assert_eq!(
            (plan_once(follower.clone()).first_needed, plan_once(follower.clone()).purge_to),
            (0, 400)
        );
        follower.reported_needed = 700;
        assert_eq!(plan_once(follower.clone()).purge_to, 700);
        follower.reported_needed = 5_000;
        assert_eq!(plan_once(follower).purge_to, 950, "its own durable index bounds the purge");
    }
}
