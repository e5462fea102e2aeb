//! Simulator tests for rollouts that fail, wait or are rejected.

use super::*;

const OLD: &str = "1.0.0";

fn stuck(replicas: i32, tag: &str) -> Simulator {
    let mut sim = Simulator::running(replicas);
    sim.set_tag(tag);
    sim.converge();
    assert!(
        sim.ready_text().starts_with("RolloutStuck: the rollout stopped at prod-s0-"),
        "{}",
        sim.ready_text()
    );
    sim
}

#[test]
fn primary_restarts_last_whatever_its_ordinal() {
    for primary in 0..3 {
        let mut sim = Simulator::running(3);
        sim.leader = Some(sim.group[primary]);
        let ordinal = sim.group[primary].ordinal;
        let uids = |sim: &Simulator| sim.pods.values().map(|pod| pod.uid.clone()).collect::<Vec<_>>();
        let old_pods = uids(&sim);
        let primary_pod = sim.pods[&ordinal].uid.clone();

        sim.set_tag("2");
        for _ in 0..60 {
            sim.run(1);
            let mut left = uids(&sim);
            left.retain(|uid| old_pods.contains(uid));
            assert!(
                left.is_empty() || left.contains(&primary_pod),
                "a follower restarts after {ordinal}"
            );
        }
        assert_eq!(sim.tags(), ["2"; 3]);
    }
}

#[test]
fn bad_template_stops_at_one_member_until_fixed() {
    for bad in ["blocked", "mute"] {
        for fix in [OLD, "2"] {
            let mut sim = stuck(3, bad);
            assert_eq!(sim.tags(), [OLD, OLD, bad]);
            let first = sim.pods[&0].uid.clone();
            sim.set_tag(fix);
            assert!(sim.converge() < 30 && sim.ready_text().starts_with("Ready"), "{bad} {fix}");
            assert_eq!((sim.tags(), sim.pods[&0].uid == first), (vec![fix; 3], fix == OLD));
        }
    }
}

/// Starts a rollout whose first pod has waited for about nine minutes.
fn waiting(replicas: i32, tag: &str) -> Simulator {
    let mut sim = Simulator::running(replicas);
    sim.set_tag(tag);
    for _ in 0..9 {
        sim.run(5);
        assert!(
            find(&sim.status.conditions, ConditionType::RECONCILING).is_some(),
            "{}",
            sim.ready_text()
        );
        sim.now += Duration::from_secs(55);
    }
    assert!(
        sim.status
            .conditions
            .iter()
            .all(|condition| !condition.message.contains("spec.rebuild"))
    );
    assert_eq!(sim.tags().last(), Some(&tag), "the pod stays, so that an autoscaler sees it");
    sim
}

#[test]
fn late_node_or_slow_pull_is_progress_until_the_deadline() {
    for (replicas, tag) in [(1, "late"), (3, "late"), (1, "slow"), (3, "slow")] {
        let mut arrives = waiting(replicas, tag);
        let mut never = arrives.clone();
        let mut reverted = arrives.clone();
        // The process needs some seconds to respond, and they count from its start.
        arrives.stuck_state = |_| None;
        let pod = arrives.pods.values_mut().next_back().unwrap();
        pod.state = PodState::Running;
        pod.started = Some(arrives.now);
        arrives.down.insert(pod.uid.clone());
        arrives.run(5);
        assert!(arrives.ready_text().starts_with("RollingOut"), "{}", arrives.ready_text());
        arrives.down.clear();
        arrives.converge();
        assert_eq!(arrives.tags(), vec![tag; replicas as usize]);

        never.now += Duration::from_secs(70);
        never.converge();
        reverted.set_tag(OLD);
        reverted.converge();
        for (sim, reason) in [(never, "RolloutStuck"), (reverted, "Ready")] {
            assert!(sim.ready_text().starts_with(reason), "{}", sim.ready_text());
            assert_eq!(sim.tags(), vec![OLD; replicas as usize]);
        }
    }
}

#[test]
fn lost_quorum_ends_the_wait_for_a_node() {
    let mut sim = waiting(3, "late");
    sim.down.insert(sim.pods[&1].uid.clone());
    sim.run(10);
    assert_eq!(sim.tags(), [OLD; 3]);
    assert!(sim.leader.is_some());
}

#[test]
fn pod_lost_during_the_wait_for_a_node_gets_last_good_template() {
    let mut sim = waiting(5, "late");
    sim.delete_pod("prod-s0-1");
    sim.run(10);
    assert_eq!(sim.tags(), [OLD, OLD, OLD, OLD, "late"]);
}

#[test]
fn pod_lost_during_stuck_rollout_gets_last_good_template() {
    let mut sim = stuck(3, "blocked");
    sim.set = None;
    sim.delete_pod("prod-s0-1");
    sim.converge();
    assert_eq!(sim.tags(), [OLD; 3]);
    assert!(sim.ready_text().contains("no such image"));
}

#[test]
fn lost_node_does_not_fail_the_rollout() {
    // Delay the operator at each step of the replacement in turn.
    for delay in 0..3 {
        let mut sim = Simulator::running(3);
        sim.set_tag("2");
        sim.lose_node(2);
        while !sim.lost_nodes.is_empty() {
            sim.run(1);
        }
        sim.run(delay);
        (0..20).for_each(|_| sim.tick());
        sim.run(1);
        assert_eq!(sim.status.shards[0].rollout.as_ref().unwrap().stuck, None, "delay {delay}");
        sim.converge();
        assert_eq!(sim.tags(), ["2"; 3], "{}", sim.ready_text());
    }
}

#[test]
fn failed_pod_is_rolled_back_after_a_timeout() {
    assert_eq!(stuck(1, "blocked").tags(), [OLD], "a single member is rolled back immediately");
    for bad in ["blocked", "mute"] {
        let mut sim = stuck(3, bad);
        sim.now += Duration::from_secs(600);
        sim.converge();
        assert_eq!(sim.tags(), [OLD; 3]);
    }
}

#[test]
fn rollout_resumes_when_pod_starts_or_spec_changes() {
    let fixes: [fn(&mut Simulator); 2] = [
        |sim| sim.pods.get_mut(&2).unwrap().state = PodState::Starting,
        |sim| sim.edit(|_| ()),
    ];
    for fix in fixes {
        let mut sim = stuck(3, "blocked");
        sim.stuck_state = |_| None;
        fix(&mut sim);
        sim.converge();
        assert_eq!(sim.tags(), ["blocked"; 3]);
    }
}

#[test]
fn rollout_stops_if_pod_is_not_created() {
    let mut sim = Simulator::running(3);
    sim.set_tag("2");
    for _ in 0..40 {
        sim.reconcile(ALL);
        sim.pods.retain(|_, pod| pod.image.as_ref().unwrap().ends_with(OLD));
    }
    assert_eq!(sim.tags(), [OLD; 3]);
    assert!(sim.ready_text().contains("is not created"), "{}", sim.ready_text());
}

#[test]
fn image_that_cannot_read_the_data_restarts_no_member() {
    for (versions, expected, tag) in [
        ((LEVEL_FLOOR, 1), "Ready", OLD),
        ((LEVEL_FLOOR + 1, 1), "has feature level 11", "2"),
        ((LEVEL_FLOOR, 2), "has format 2", "2"),
    ] {
        let mut sim = Simulator::running(3);
        sim.set_tag("2");
        sim.converge();
        sim.versions = versions;
        sim.run(1);
        sim.set_tag(OLD);
        sim.converge();
        sim.delete_pod("prod-s0-1");
        sim.converge();
        assert_eq!(sim.tags(), [tag; 3]);
        assert!(sim.ready_text().contains(expected), "{}", sim.ready_text());
    }
}

#[test]
fn window_delays_rollout_but_not_replacement() {
    let mut sim = Simulator::running(3);
    sim.edit(|spec| spec.maintenance.window = from_value(json!({"schedule": "0 2 * * *", "duration": "1h"})).unwrap());
    sim.set_tag("2");
    sim.delete_claim(1);
    let lost = sim.disks[&1].id;
    sim.converge();
    assert!(sim.ready_text().contains("maintenance.window") && sim.voters().all(|member| member.id != lost));
    assert_eq!(sim.tags(), [OLD; 3]);
    sim.now += Duration::from_secs(2 * 3_600);
    sim.converge();
    assert_eq!(sim.tags(), ["2"; 3]);
}

#[test]
fn fenced_member_is_not_restarted_and_counts_toward_quorum() {
    let mut sim = Simulator::running(3);
    sim.edit(|spec| spec.maintenance.fenced_members = vec!["prod-s0-0".to_owned()]);
    sim.set_tag("2");
    sim.converge();
    assert_eq!(sim.tags(), [OLD; 3]);
    sim.down.insert(sim.pods[&2].uid.clone());
    sim.run(3);
    assert_eq!(find(&sim.status.conditions, ConditionType::AVAILABLE).unwrap().status, "True");
}

/// The pod cache and the leader both lag behind an eviction, and the restarted operator has no in-memory state.
#[test]
fn eviction_counts_before_it_is_observed() {
    let mut sim = Simulator::running(5);
    sim.leader = sim.group.last().copied();
    sim.pods.get_mut(&1).unwrap().spec_hash = None;
    let pods = sim.pods.clone();
    sim.reconcile(2);
    sim.pods = pods;
    sim.edit(|spec| spec.replicas = 3);
    sim.reconcile(ALL);
    assert_eq!(sim.group.len(), 5);
}

/// One edit scales out and changes the template, and the new pods have to wait for an autoscaler.
#[test]
fn non_voting_pods_are_not_rolled_back_early() {
    let mut sim = Simulator::running(3);
    sim.edit(|spec| spec.replicas = 5);
    sim.set_tag("blocked");
    sim.run(30);
    assert_eq!(sim.tags(), [OLD, OLD, OLD, "blocked", "blocked"]);
}

#[test]
fn claims_of_a_scale_down_before_formation_are_deleted() {
    let mut sim = Simulator::from_spec("{replicas: 5, image: {tag: blocked}, storage: {size: 1Gi, retention: {whenScaled: Delete}}}");
    sim.run(5);
    assert_eq!(sim.claims.len(), 5);
    sim.edit(|spec| spec.replicas = 3);
    sim.set_tag(OLD);
    sim.converge();
    assert_eq!(sim.claims.keys().copied().collect::<Vec<_>>(), [0, 1, 2]);
}

#[test]
fn claims_are_retained_by_default_and_rejoin_as_new_members() {
    let mut sim = Simulator::running(5);
    let removed = sim.disks[&4].id;
    sim.edit(|spec| spec.replicas = 3);
    sim.converge();
    assert_eq!((sim.pods.len(), sim.claims.len()), (3, 5));
    sim.edit(|spec| spec.replicas = 5);
    sim.converge();
    assert_eq!(sim.voters().filter(|member| member.id != removed).count(), 5);
}

#[test]
fn only_claims_that_this_operator_scaled_away_are_deleted() {
    let mut sim = Simulator::running(5);
    sim.edit(|spec| {
        spec.replicas = 3;
        spec.storage.retention.when_scaled = WhenScaled::Retain;
    });
    sim.converge();
    // An earlier operator did not record `mostPods`.
    assert_eq!(sim.status.shards[0].most_pods.take(), Some(5));
    sim.edit(|spec| {
        spec.replicas = 1;
        spec.storage.retention.when_scaled = WhenScaled::Delete;
    });
    sim.converge();
    assert_eq!(sim.disks.keys().copied().collect::<Vec<_>>(), [0, 3, 4]);
}

#[test]
fn observed_manual_scaling_raises_most_pods() {
    let mut sim = Simulator::running(3);
    sim.set.iter_mut().for_each(|set| set.info.replicas = 5);
    sim.converge();
    assert_eq!((sim.status.shards[0].pods, sim.status.shards[0].most_pods), (Some(3), Some(5)));
}

#[test]
fn invalid_window_blocks_only_restarts() {
    let mut sim = Simulator::running(3);
    sim.edit(|spec| spec.maintenance.window = from_value(json!({"schedule": "* * * * *", "duration": "1h", "timeZone": "Mars"})).unwrap());
    sim.set_tag("2");
    sim.delete_claim(1);
    let lost = sim.disks[&1].id;
    sim.converge();
    assert!(sim.voters().all(|member| member.id != lost));
    assert_eq!(sim.tags(), [OLD; 3]);
    assert!(crate::cluster::validate::check_window(&sim.cluster.spec, Default::default()).is_err());
}
