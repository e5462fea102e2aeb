//! Rollouts that fail, wait or are refused, from the edit to the end.

use super::*;

const OLD: &str = "1.0.0";

fn stuck(replicas: i32, tag: &str) -> World {
    let mut world = World::running(replicas);
    world.tag(tag);
    world.settle();
    assert!(
        world.told().starts_with("RolloutStuck: the rollout stopped at prod-s0-"),
        "{}",
        world.told()
    );
    world
}

#[test]
fn a_bad_template_stops_at_one_member_and_the_fix_unsticks_it() {
    for bad in BAD {
        for fix in [OLD, "2"] {
            let mut world = stuck(3, bad);
            assert_eq!(world.tags(), [OLD, OLD, bad]);
            let first = world.pods[&0].uid.clone();
            world.tag(fix);
            assert!(world.settle() < 30 && world.told().starts_with("Ready"), "{bad} {fix}");
            assert_eq!((world.tags(), world.pods[&0].uid == first), (vec![fix; 3], fix == OLD));
        }
    }
}

#[test]
fn a_pod_that_is_lost_meanwhile_returns_on_the_last_good_template() {
    let mut world = stuck(3, "blocked");
    world.set = None;
    world.delete("prod-s0-1");
    world.settle();
    assert_eq!(world.tags(), [OLD; 3]);
    assert!(world.told().contains("no such image"));
}

#[test]
fn a_lost_node_is_no_fault_of_the_template() {
    // The operator is late for each step of the replacement in turn.
    for looks in 0..3 {
        let mut world = World::running(3);
        world.tag("2");
        world.lose_node(2);
        world.run(1 + looks);
        (0..20).for_each(|_| world.tick());
        world.settle();
        assert_eq!(world.tags(), ["2"; 3], "{}", world.told());
    }
}

#[test]
fn the_failed_pod_is_taken_back_in_time() {
    assert_eq!(stuck(1, "blocked").tags(), [OLD], "the only one at once");
    for bad in BAD {
        let mut world = stuck(3, bad);
        world.now += Duration::from_secs(600);
        world.settle();
        assert_eq!(world.tags(), [OLD; 3]);
    }
}

#[test]
fn it_goes_on_when_the_pod_comes_up_or_the_spec_is_touched() {
    let fixes: [fn(&mut World); 2] = [
        |world| world.pods.get_mut(&2).unwrap().state = PodState::Starting,
        |world| world.edit(|_| ()),
    ];
    for fix in fixes {
        let mut world = stuck(3, "blocked");
        world.fate = |_| None;
        fix(&mut world);
        world.settle();
        assert_eq!(world.tags(), ["blocked"; 3]);
    }
}

#[test]
fn a_pod_that_is_not_created_stops_it() {
    let mut world = World::running(3);
    world.tag("2");
    for _ in 0..40 {
        world.look(ALL);
        world.pods.retain(|_, pod| pod.image.as_ref().unwrap().ends_with(OLD));
    }
    assert_eq!(world.tags(), [OLD; 3]);
    assert!(world.told().contains("is not created"), "{}", world.told());
}

#[test]
fn an_image_that_cannot_read_the_data_restarts_no_member() {
    for (versions, told, tag) in [
        ((1, 1), "Ready", OLD),
        ((2, 1), "has feature level 2", "2"),
        ((1, 2), "has format 2", "2"),
    ] {
        let mut world = World::running(3);
        world.tag("2");
        world.settle();
        world.versions = versions;
        world.run(1);
        world.tag(OLD);
        world.settle();
        world.delete("prod-s0-1");
        world.settle();
        assert_eq!(world.tags(), [tag; 3]);
        assert!(world.told().contains(told), "{}", world.told());
    }
}

/// covers row 127
#[test]
fn a_window_delays_the_rollout_and_no_replacement() {
    let mut world = World::running(3);
    world.edit(|spec| spec.maintenance.window = from_value(json!({"schedule": "0 2 * * *", "duration": "1h"})).unwrap());
    world.tag("2");
    world.delete_claim(1);
    let lost = world.disks[&1].id;
    world.settle();
    assert!(world.told().contains("maintenance.window") && world.voters().all(|seat| seat.id != lost));
    assert_eq!(world.tags(), [OLD; 3]);
    world.now += Duration::from_secs(2 * 3_600);
    world.settle();
    assert_eq!(world.tags(), ["2"; 3]);
}

#[test]
fn a_fenced_member_is_not_restarted_and_counts_to_the_quorum() {
    let mut world = World::running(3);
    world.edit(|spec| spec.maintenance.fenced_members = vec!["prod-s0-0".to_owned()]);
    world.tag("2");
    world.settle();
    assert_eq!(world.tags(), [OLD; 3]);
    world.down.insert(world.pods[&2].uid.clone());
    world.run(3);
    assert_eq!(find(&world.status.conditions, ConditionType::AVAILABLE).unwrap().status, "True");
}

/// The cache of pods and the leader both lag behind an eviction, and the next operator remembers nothing.
#[test]
fn an_eviction_that_does_not_show_yet_counts() {
    let mut world = World::running(5);
    world.leader = world.group.last().copied();
    world.pods.get_mut(&1).unwrap().spec_hash = None;
    let pods = world.pods.clone();
    world.look(2);
    world.pods = pods;
    world.edit(|spec| spec.replicas = 3);
    world.look(ALL);
    assert_eq!(world.group.len(), 5);
}

/// One edit scales out and changes the template, and the new pods have to wait for an autoscaler.
#[test]
fn pods_that_have_no_vote_yet_are_not_taken_back_early() {
    let mut world = World::running(3);
    world.edit(|spec| spec.replicas = 5);
    world.tag("blocked");
    world.run(30);
    assert_eq!(world.tags(), [OLD, OLD, OLD, "blocked", "blocked"]);
}

#[test]
fn claims_of_a_scale_down_before_formation_are_deleted() {
    let mut world = World::applied("{replicas: 5, image: {tag: blocked}, storage: {size: 1Gi, retention: {whenScaled: Delete}}}");
    world.run(5);
    assert_eq!(world.claims.len(), 5);
    world.edit(|spec| spec.replicas = 3);
    world.tag(OLD);
    world.settle();
    assert_eq!(world.claims.keys().copied().collect::<Vec<_>>(), [0, 1, 2]);
}

#[test]
fn claims_stay_by_default_and_their_members_return_as_new_ones() {
    let mut world = World::running(5);
    let left = world.disks[&4].id;
    world.edit(|spec| spec.replicas = 3);
    world.settle();
    assert_eq!((world.pods.len(), world.claims.len()), (3, 5));
    world.edit(|spec| spec.replicas = 5);
    world.settle();
    assert_eq!(world.voters().filter(|seat| seat.id != left).count(), 5);
}

#[test]
fn only_claims_that_this_operator_scaled_away_are_deleted() {
    let mut world = World::running(5);
    world.edit(|spec| (spec.replicas, spec.storage.retention.when_scaled) = (3, WhenScaled::Retain));
    world.settle();
    // An earlier operator kept no such record.
    assert_eq!(world.status.shards[0].most_pods.take(), Some(5));
    world.edit(|spec| (spec.replicas, spec.storage.retention.when_scaled) = (1, WhenScaled::Delete));
    world.settle();
    assert_eq!(world.disks.keys().copied().collect::<Vec<_>>(), [0, 3, 4]);
}

#[test]
fn a_mistake_in_the_window_holds_only_restarts() {
    let mut world = World::running(3);
    world
        .edit(|spec| spec.maintenance.window = from_value(json!({"schedule": "* * * * *", "duration": "1h", "timeZone": "Mars"})).unwrap());
    world.tag("2");
    world.delete_claim(1);
    let lost = world.disks[&1].id;
    world.settle();
    assert!(world.voters().all(|seat| seat.id != lost));
    assert_eq!(world.tags(), [OLD; 3]);
    assert!(crate::cluster::validate::check_window(&world.cluster.spec, Default::default()).is_err());
}
