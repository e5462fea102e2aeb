use kvfleet_api::admin::{LEVEL_SHARDS, Role};
use kvfleet_crds::{
    cluster::ShardStatus,
    conditions::{Observation, Reason, find, transition},
};

use super::*;
use crate::cluster::{
    fixtures::{self, claim, observed, pod},
    observe::pod_state::PodState,
    plan::{Step, evidence::Evidence},
    shard::{narrow, widen},
};

const ONE: &str = "{storage: {size: 1Gi}}";
const THREE: &str = "{shards: 3, storage: {size: 1Gi}}";

fn at(second: i64) -> Time {
    Time(Timestamp::from_second(second).unwrap())
}

fn part(index: u32, is_well: bool) -> Part {
    let (reason, message) = if is_well {
        (Reason::READY, "fine")
    } else {
        (Reason::QUORUM_LOST, "no member leads")
    };
    let found = [
        (ConditionType::AVAILABLE, is_well),
        (ConditionType::DEGRADED, !is_well),
        (ConditionType::READY, is_well),
    ];
    let found = found.map(|(type_, holds)| Observation::new(type_, holds, reason, message));
    let status = KvClusterStatus {
        conditions: transition(&[], found.to_vec(), Some(1), &at(0)),
        shards: vec![ShardStatus {
            image: Some("kvnode:1".to_owned()),
            ..ShardStatus::of(index, Formation::Formed)
        }],
        replicas: Some(if is_well { 3 } else { 1 }),
        tenants: Some(index + 1),
        ..KvClusterStatus::default()
    };
    Part { status, is_added: false }
}

#[test]
fn a_cluster_is_as_well_as_its_worst_shard_and_names_it() {
    let mut parts = [part(0, true), part(1, false)];
    let status = merge(&parts, &parts[0].status, 3, &at(5));
    let told: Vec<_> = status
        .conditions
        .iter()
        .take(3)
        .map(|own| (own.status.as_str(), own.message.as_str()))
        .collect();
    assert_eq!(told, ["False", "True", "False"].map(|status| (status, "shard 1: no member leads")));
    assert_eq!((status.replicas, status.tenants), (Some(1), Some(3)));
    assert_eq!(merge(&parts, &status, 3, &at(9)), status, "nothing to write");

    parts[1].is_added = true;
    let growing = merge(&parts, &parts[0].status, 3, &at(5));
    let available = find(&growing.conditions, ConditionType::AVAILABLE).unwrap();
    assert_eq!((available.status.as_str(), &available.last_transition_time), ("True", &at(0)));
    assert!(!holds(&growing.conditions, ConditionType::READY, Some(1)));
}

#[test]
fn a_shard_reads_and_writes_only_its_own_record() {
    let parts = [part(0, true), part(1, false)];
    let whole = merge(&parts, &KvClusterStatus::default(), 3, &at(0));
    for (index, part) in (0..).zip(&parts) {
        let mut own = narrow(whole.clone(), index);
        assert_eq!((&own.shards, &own.conditions), (&part.status.shards, &part.status.conditions));
        let mut expected = whole.clone();
        (own.shards[0].term, expected.shards[index as usize].term) = (Some(7), Some(7));
        assert_eq!(widen(whole.clone(), own), expected);
    }
    let new = narrow(whole, 2);
    assert_eq!(
        (new.shards[0].formation, new.shards[0].image.as_deref()),
        (Formation::Pending, Some("kvnode:1"))
    );
    assert!(new.conditions.is_empty());
}

#[test]
fn shards_are_added_only_when_the_members_forward() {
    let mut seen = observed(THREE);
    seen.status = part(0, true).status;
    for (level, expected) in [(None, 1), (Some(LEVEL_SHARDS - 1), 1), (Some(LEVEL_SHARDS), 3)] {
        seen.status.shards[0].level = level;
        assert_eq!(count::running(&seen.cluster, &seen.status, &[]), expected);
    }
    let mut older = fixtures::report(0, Role::Primary);
    older.supported_levels.highest = LEVEL_SHARDS - 1;
    seen.members[0].report = Some(older);
    let told = count::mismatch(&seen, Some(&Step::Converged), 1).unwrap().to_string();
    assert!(told.contains("set spec.image"), "{told}");
    assert!(count::mismatch(&seen, Some(&Step::Converged), 3).is_none());
}

#[test]
fn a_cluster_that_is_made_again_runs_every_shard_that_has_its_data() {
    let mut seen = observed(ONE);
    let claims = [
        claim("data-prod-s0-0", Some("own"), true),
        claim("data-prod-s1-2", Some("own"), true),
        claim("data-prod-s2-0", Some("own"), false),
        claim("data-prod-s3-0", Some("other"), true),
        claim("data-prod-s4-0-copy", Some("own"), true),
    ];
    assert_eq!(count::running(&seen.cluster, &seen.status, &claims), 2);
    seen.shard = 1;
    let told = count::mismatch(&seen, None, 2).unwrap().to_string();
    assert!(told.contains("set it to 2"), "{told}");
}

#[test]
fn a_shard_restarts_no_member_before_the_earlier_ones_run_the_spec() {
    let mut seen = [observed(THREE), observed(THREE)];
    seen[1].shard = 1;
    seen[1].members[0].seen = Some(pod("old"));
    introduce(&mut seen);
    for (first, waits) in [("old", true), ("new", false)] {
        seen[0].members[0].seen = Some(pod(first));
        seen[1].others[0].is_rolling = is_rolling(&seen[0], "new");
        assert_eq!(Evidence::of(&seen[1], "new").no_restart.is_some(), waits);
    }
}

#[test]
fn a_crashing_member_waits_for_neither_its_turn_nor_the_window() {
    let closed = "{shards: 3, storage: {size: 1Gi}, maintenance: {window: {schedule: '0 0 31 2 *', duration: 1h}}}";
    for (spec, is_rolling) in [(THREE, true), (closed, false)] {
        let mut seen = [observed(spec), observed(spec)];
        seen[1].shard = 1;
        introduce(&mut seen);
        seen[1].others[0].is_rolling = is_rolling;
        for never_ran in [true, false] {
            let down = seen[1].members[0].seen.insert(pod("old"));
            (down.state, down.ready, down.never_ran) = (PodState::Blocked(String::new()), false, never_ran);
            assert_eq!(Evidence::of(&seen[1], "new").no_restart.is_some(), never_ran);
        }
    }
}
