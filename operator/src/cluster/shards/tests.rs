use kvfleet_crds::{
    cluster::ShardStatus,
    conditions::{Observation, Reason, find, transition},
    names::ANNOTATION_RETIRED,
};

use super::*;
use crate::cluster::{
    fixtures::{claim, observed, pod},
    observe::pod_state::PodState,
    plan::{Step, input::PlanInput},
    shard::{narrow, widen},
};

const ONE: &str = "{storage: {size: 1Gi}}";
const THREE: &str = "{shards: 3, storage: {size: 1Gi}}";

fn at(second: i64) -> Time {
    Time(Timestamp::from_second(second).unwrap())
}

fn part(index: u32, is_healthy: bool) -> ShardPart {
    let (reason, message) = if is_healthy {
        (Reason::READY, "fine")
    } else {
        (Reason::QUORUM_LOST, "no member leads")
    };
    let found = [
        (ConditionType::AVAILABLE, is_healthy),
        (ConditionType::DEGRADED, !is_healthy),
        (ConditionType::READY, is_healthy),
    ];
    let found = found.map(|(type_, holds)| Observation::new(type_, holds, reason, message));
    let status = KvClusterStatus {
        conditions: transition(&[], found.to_vec(), Some(1), &at(0)),
        shards: vec![ShardStatus {
            image: Some("kvnode:1".to_owned()),
            ..ShardStatus::new(index, Formation::Formed)
        }],
        replicas: Some(if is_healthy { 3 } else { 1 }),
        tenants: Some(index + 1),
        ..KvClusterStatus::default()
    };
    ShardPart { status, is_added: false }
}

#[test]
fn merged_status_reports_worst_shard() {
    let mut parts = [part(0, true), part(1, false)];
    let status = merge(&parts, &parts[0].status, 3, &at(5));
    let actual: Vec<_> = status
        .conditions
        .iter()
        .take(3)
        .map(|own| (own.status.as_str(), own.message.as_str()))
        .collect();
    assert_eq!(
        actual,
        ["False", "True", "False"].map(|status| (status, "shard 1: no member leads"))
    );
    assert_eq!((status.replicas, status.tenants), (Some(1), Some(3)));
    assert_eq!(merge(&parts, &status, 3, &at(9)), status, "nothing to write");

    parts[1].is_added = true;
    let growing = merge(&parts, &parts[0].status, 3, &at(5));
    let available = find(&growing.conditions, ConditionType::AVAILABLE).unwrap();
    assert_eq!((available.status.as_str(), &available.last_transition_time), ("True", &at(0)));
    assert!(!is_true(&growing.conditions, ConditionType::READY, Some(1)));
}

#[test]
fn transition_times_are_those_of_the_cluster_when_one_shard_remains() {
    let parts = [part(0, true), part(1, false)];
    let before = merge(&parts, &parts[0].status, 3, &at(5));
    let after = merge(&parts[..1], &before, 3, &at(9));
    assert_eq!(find(&after.conditions, ConditionType::READY).unwrap().last_transition_time, at(9));
}

#[test]
fn shard_reads_and_writes_only_its_own_status() {
    let parts = [part(0, true), part(1, false)];
    let whole = merge(&parts, &KvClusterStatus::default(), 3, &at(0));
    for (index, part) in (0..).zip(&parts) {
        let mut own = narrow(whole.clone(), index);
        assert_eq!((&own.shards, &own.conditions), (&part.status.shards, &part.status.conditions));
        let mut expected = whole.clone();
        own.shards[0].term = Some(7);
        expected.shards[index as usize].term = Some(7);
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
fn shards_are_added_only_at_the_floor() {
    let mut shard = observed(THREE);
    shard.status = part(0, true).status;
    for (level, expected) in [(None, 1), (Some(LEVEL_FLOOR - 1), 1), (Some(LEVEL_FLOOR), 3)] {
        shard.status.shards[0].level = level;
        assert_eq!(running_count(&shard.cluster, &shard.status, &[], |_| false), expected);
    }
    assert_eq!(running_count(&shard.cluster, &shard.status, &[], |shard| shard == 2), 2);
    shard.status.shards[0].level = None;
    let actual = count_mismatch(&shard, Some(&Step::Converged), 1).unwrap().to_string();
    assert!(actual.contains("when shard 0 serves"), "{actual}");
    assert!(count_mismatch(&shard, Some(&Step::Converged), 3).is_none());
}

#[test]
fn recreated_cluster_runs_every_shard_with_data() {
    let shard = observed(ONE);
    let mut claims = [
        claim("data-prod-s0-0", Some("own"), true),
        claim("data-prod-s1-2", Some("own"), true),
        claim("data-prod-s2-0", Some("own"), false),
        claim("data-prod-s3-0", Some("other"), true),
        claim("data-prod-s4-0-copy", Some("own"), true),
    ];
    assert_eq!(running_count(&shard.cluster, &shard.status, &claims, |_| true), 2);
    Arc::make_mut(&mut claims[1])
        .annotations_mut()
        .insert(ANNOTATION_RETIRED.to_owned(), "true".to_owned());
    assert_eq!(running_count(&shard.cluster, &shard.status, &claims, |_| false), 1);
}

#[test]
fn only_a_decrease_empties_a_shard() {
    let mut shard = observed(ONE);
    shard.shard = 1;
    for (most_shards, kept) in [(None, 3), (Some(2), 3), (Some(3), 1)] {
        shard.status.most_shards = most_shards;
        assert_eq!(kept_count(&shard.cluster, &shard.status, 3), kept);
        assert_eq!(
            count_mismatch(&shard, None, 3).is_some_and(|error| error.to_string().contains("set it to 3")),
            kept == 3
        );
    }
}

#[test]
fn rollout_waits_for_earlier_shards() {
    let mut shards = [observed(THREE), observed(THREE)];
    shards[1].shard = 1;
    shards[1].members[0].pod_info = Some(pod("old"));
    link_siblings(&mut shards);
    for (first, waits) in [("old", true), ("new", false)] {
        shards[0].members[0].pod_info = Some(pod(first));
        shards[1].siblings[0].is_rolling = is_rolling(&shards[0], "new");
        assert_eq!(PlanInput::of(&shards[1], "new").restart_hold.is_some(), waits);
    }
}

#[test]
fn crashing_member_waits_for_neither_earlier_shards_nor_window() {
    let closed = "{shards: 3, storage: {size: 1Gi}, maintenance: {window: {schedule: '0 0 31 2 *', duration: 1h}}}";
    for (spec, is_rolling) in [(THREE, true), (closed, false)] {
        let mut shards = [observed(spec), observed(spec)];
        shards[1].shard = 1;
        link_siblings(&mut shards);
        shards[1].siblings[0].is_rolling = is_rolling;
        for never_ran in [true, false] {
            let down = shards[1].members[0].pod_info.insert(pod("old"));
            down.state = PodState::Blocked(String::new());
            down.ready = false;
            down.never_ran = never_ran;
            assert_eq!(PlanInput::of(&shards[1], "new").restart_hold.is_some(), never_ran);
        }
    }
}
