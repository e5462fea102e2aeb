//! Tests of a shard below the floor: the operator leaves it as it is, and upgrades it only through a stop of all members.

use super::*;

/// The default tag of the fixtures.
const OLD: &str = "1.0.0";

impl Simulator {
    /// A running shard at `level`, as the operator of its release leaves it. Its spec sets no image.
    pub(crate) fn below_floor(replicas: i32, level: u32) -> Self {
        let mut sim = Simulator::running(replicas);
        let image = format!("example.org/kvnode:{OLD}");
        sim.versions.0 = level;
        sim.old_images.insert(image.clone(), level);

        let shard = &mut sim.status.shards[0];
        if level > 0 {
            shard.level = Some(level);
            shard.rollout.as_mut().unwrap().images[0].highest_level = level;
            return sim;
        }
        shard.image = None;
        shard.level = None;
        shard.pods = None;
        shard.rollout = None;
        for pod in sim.pods.values_mut() {
            pod.image = None;
            pod.spec_hash = Some("of-0.1.0".to_owned());
        }
        let set = &mut sim.set.as_mut().unwrap().info;
        set.spec_hash = Some("of-0.1.0".to_owned());
        set.applied_by_0_1 = Some(image);
        sim
    }

    /// Asserts that no pod is created while the group is below the floor and a pod of the other kind of image runs.
    pub(super) fn check_no_mixed_images(&self, after: &Simulator) {
        if self.versions.0 >= LEVEL_FLOOR {
            return;
        }
        let is_old = |ordinal: &u32| after.old_level(*ordinal).is_some();
        for new in after.pods.keys().filter(|ordinal| !self.pods.contains_key(ordinal)) {
            let mut running = after.pods.iter().filter(|(_, pod)| !pod.never_ran && !pod.deleting);
            assert!(
                running.all(|(other, _)| is_old(other) == is_old(new)),
                "pod {new} mixes the images: {after:#?}"
            );
        }
    }

    fn hibernate(&mut self, hibernated: bool) {
        self.edit(|spec| spec.maintenance.hibernated = hibernated);
    }

    fn stop_all_and_start(&mut self, tag: &str) {
        self.hibernate(true);
        self.converge();
        self.set_tag(tag);
        self.hibernate(false);
    }

    fn uids(&self) -> Vec<Option<String>> {
        self.pods.values().map(|pod| pod.uid.clone()).collect()
    }

    /// The tags that the containers run. A pod of 0.1.0 has no other record of its image.
    fn container_tags(&self) -> Vec<&str> {
        let images = self.pods.values().map(|pod| pod.container_image.as_ref().unwrap());
        images.map(|image| image.rsplit_once(':').unwrap().1).collect()
    }

    #[track_caller]
    fn assert_status(&self, prefix: &str) {
        assert!(self.ready_text().starts_with(prefix), "{}", self.ready_text());
    }
}

#[test]
fn edits_change_nothing_below_the_floor() {
    for (level, are_down) in [(0, false), (0, true), (9, false), (9, true)] {
        let mut sim = Simulator::below_floor(3, level);
        let uids = sim.uids();
        sim.down.extend(uids.iter().filter(|_| are_down).cloned());
        sim.set_tag("2");
        sim.edit(|spec| {
            spec.replicas = 5;
            spec.limits.scan_items = 7;
        });
        for _ in 0..20 {
            assert_eq!(sim.reconcile(ALL), [Step::Converged], "level {level}");
        }
        sim.assert_status("StopRequired");
        assert_eq!((sim.uids(), sim.status.shards[0].level), (uids, Some(level)));

        sim.down.clear();
        sim.delete_pod("prod-s0-1");
        sim.run(10);
        assert_eq!(sim.container_tags(), [OLD; 3]);
    }
}

#[test]
fn hibernation_and_image_change_work_in_either_order() {
    let edits: [fn(&mut Simulator); 2] = [|sim| sim.set_tag("2"), |sim| sim.hibernate(true)];
    for (first, second, seconds_between) in [(0, 1, 0), (0, 1, 20), (1, 0, 1), (1, 0, 20)] {
        for (level, writes) in [(0, 1), (9, 2), (0, 3), (9, ALL)] {
            let mut sim = Simulator::below_floor(3, level);
            // Neither a closed maintenance window nor a held level may keep them on the previous image.
            sim.edit(|spec| {
                spec.maintenance.window = from_value(json!({"schedule": "0 2 * * *", "duration": "1h"})).unwrap();
                spec.maintenance.hold_level = true;
            });
            let group = sim.group.clone();
            edits[first](&mut sim);
            sim.run(seconds_between);
            edits[second](&mut sim);
            sim.reconcile(writes);
            sim.converge();
            sim.assert_status("Hibernated");

            sim.hibernate(false);
            sim.reconcile(writes);
            for _ in 0..20 {
                sim.reconcile(ALL);
                assert!(!sim.ready_text().starts_with("StopRequired"), "{}", sim.ready_text());
            }
            sim.assert_status("Ready");
            assert_eq!((sim.tags(), &sim.group), (vec!["2"; 3], &group));
            assert_eq!(sim.status.shards[0].level, Some(LEVEL_FLOOR));
        }
    }
}

#[test]
fn members_woken_before_all_have_stopped_keep_their_image() {
    for level in [0, 9] {
        let mut sim = Simulator::below_floor(3, level);
        sim.set_tag("2");
        sim.hibernate(true);
        sim.reconcile(ALL);
        sim.hibernate(false);
        sim.run(20);
        sim.assert_status("StopRequired");
        assert_eq!(sim.container_tags(), [OLD; 3]);
    }
}

#[test]
fn cluster_without_an_image_in_its_spec_wakes_with_its_old_image() {
    let newer = Config {
        node_image_tag: "2".to_owned(),
        ..config()
    };
    for level in [0, 9] {
        let mut sim = Simulator::below_floor(3, level);
        for hibernated in [true, false] {
            sim.hibernate(hibernated);
            for _ in 0..20 {
                sim.execute(sim.decide(&newer).unwrap(), ALL);
                sim.tick();
            }
        }
        sim.assert_status("StopRequired");
        assert_eq!(sim.tags(), [OLD; 3]);
    }
}

#[test]
fn members_woken_with_their_old_image_get_no_new_one_before_they_respond() {
    for level in [0, 9] {
        let mut sim = Simulator::below_floor(3, level);
        sim.stop_all_and_start(OLD);
        sim.reconcile(ALL);
        sim.down.extend(sim.uids());
        sim.set_tag("2");
        sim.run(5);
        sim.assert_status("StopRequired");
        assert!(sim.set.as_ref().unwrap().image.as_ref().unwrap().ends_with(OLD));
    }
}

#[test]
fn held_level_is_released_without_a_restart() {
    let mut sim = Simulator::below_floor(3, 9);
    sim.old_images.values_mut().for_each(|highest| *highest = LEVEL_FLOOR);
    sim.edit(|spec| spec.maintenance.hold_level = true);
    sim.settings.as_mut().unwrap().0.hold_level = true;
    let uids = sim.uids();
    sim.run(10);
    sim.assert_status("StopRequired: shard 0 has feature level 9");

    sim.edit(|spec| spec.maintenance.hold_level = false);
    sim.run(10);
    sim.assert_status("Ready");
    assert_eq!((sim.uids(), sim.status.shards[0].level), (uids, Some(LEVEL_FLOOR)));
}

#[test]
fn slow_migration_is_neither_stuck_nor_rolled_back() {
    for (replicas, level) in [(1, 0), (3, 9)] {
        let mut sim = Simulator::below_floor(replicas, level);
        sim.stop_all_and_start("mute");
        sim.run(10);
        let uids = sim.uids();
        for _ in 0..12 {
            sim.now += Duration::from_secs(60);
            sim.run(2);
            assert!(!sim.ready_text().starts_with("RolloutStuck"), "{}", sim.ready_text());
        }
        sim.stuck_state = |_| None;
        sim.run(10);
        sim.assert_status("Ready");
        assert_eq!((sim.tags(), sim.uids()), (vec!["mute"; replicas as usize], uids));
    }
}

#[test]
fn failed_upgrade_is_corrected_or_rolled_back_only_by_the_user() {
    for (tag, expected) in [("2", "Ready"), (OLD, "StopRequired")] {
        let mut sim = Simulator::below_floor(3, 9);
        sim.stop_all_and_start("blocked");
        sim.run(20);
        sim.now += Duration::from_secs(700);
        sim.run(20);
        assert_eq!(sim.tags(), ["blocked"; 3]);

        sim.set_tag(tag);
        sim.run(20);
        sim.assert_status(expected);
        assert_eq!(sim.tags(), [tag; 3]);
    }
}

#[test]
fn old_image_is_rejected_after_the_upgrade() {
    for level in [0, 9] {
        let mut sim = Simulator::below_floor(3, level);
        sim.stop_all_and_start("2");
        sim.converge();
        sim.set_tag(OLD);
        sim.delete_pod("prod-s0-0");
        sim.converge();
        sim.assert_status("RolloutStuck: the image example.org/kvnode:1.0.0 is not rolled out");
        assert_eq!(sim.tags(), ["2"; 3]);
    }
}

#[test]
fn new_group_is_not_formed_with_an_old_image() {
    let mut sim = Simulator::from_spec("{storage: {size: 1Gi}}");
    sim.old_images.insert(format!("example.org/kvnode:{OLD}"), 9);
    sim.run(20);
    assert!(sim.group.is_empty());
    assert!(
        sim.ready_text().contains("set spec.image to 0.7.0 or newer"),
        "{}",
        sim.ready_text()
    );

    sim.set_tag("2");
    sim.converge();
    sim.assert_status("Ready");
}

/// Injects random faults and edits, including newer images and hibernation. [`Simulator::check_no_mixed_images`] checks every reconcile.
#[test]
fn images_never_mix_under_random_faults() {
    for seed in 0..kvfleet_harness::cases::count(10, 60) {
        println!("seed {seed}");
        let mut rng = Rng::with_seed(seed);
        let mut sim = Simulator::below_floor([1, 3, 3, 5][rng.usize(..4)], [0, 9][rng.usize(..2)]);
        for _ in 0..80 {
            match rng.u32(..16) {
                0..4 => sim.inject_fault(&mut rng),
                4 => sim.hibernate(rng.bool()),
                _ => {}
            }
            sim.reconcile(rng.usize(..12));
        }
    }
}
