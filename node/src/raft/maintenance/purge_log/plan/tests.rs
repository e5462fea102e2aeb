//! Tests of the purge plan.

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
