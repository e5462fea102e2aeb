//! Members of release 0.1.0: the takeover from its operator, and the upgrade that stops them all.

use super::*;
use crate::cluster::observe::release_0_1::ANNOTATION_COPY;

const OLD: &str = "0.1.0";
const COPY: &str = "copy";

fn image(tag: &str) -> String {
    format!("example.org/kvnode:{tag}")
}

impl World {
    fn of_0_1(replicas: i32) -> Self {
        let mut world = World::applied(&format!("{{replicas: {replicas}, image: {{tag: {OLD}}}, storage: {{size: 1Gi}}}}"));
        world.images_of_0_1 = [OLD, COPY].map(image).into();
        world.settle();
        world
    }

    /// Three members as the operator of 0.1.0 leaves them, of a KvCluster that names no image.
    fn left_by_0_1() -> Self {
        let mut world = World::running(3);
        let (image, hash) = (image("1.0.0"), Some("6bfda662b9927f38".to_owned()));
        world.images_of_0_1.insert(image.clone());
        for pod in world.pods.values_mut() {
            (pod.image, pod.spec_hash) = (None, hash.clone());
        }
        let set = &mut world.set.as_mut().unwrap().seen;
        (set.spec_hash, set.applied_by_0_1) = (hash, Some(image));
        let shard = &mut world.status.shards[0];
        (shard.image, shard.level, shard.pods, shard.rollout) = (None, None, None, None);
        world
    }

    fn is_of_0_1(&self, pod: &SeenPod) -> bool {
        pod.container_image.as_ref().is_some_and(|image| self.images_of_0_1.contains(image))
    }

    /// No pod is created beside a running one of the other release, unless the user has declared a wrong copy.
    pub(super) fn judge_releases(&self, after: &World) {
        let created = after.pods.iter().filter(|(ordinal, _)| !self.pods.contains_key(ordinal));
        for (ordinal, new) in created.filter(|_| !self.cluster.annotations().contains_key(ANNOTATION_COPY)) {
            let differs = |other: &SeenPod| self.is_of_0_1(other) != self.is_of_0_1(new) && !other.never_ran && !other.deleting;
            assert!(!after.pods.values().any(differs), "pod {ordinal} mixes the releases: {after:#?}");
        }
    }

    fn hibernate(&mut self, hibernated: bool) {
        self.edit(|spec| spec.maintenance.hibernated = hibernated);
    }

    fn stop_all_and_start(&mut self, tag: &str) {
        self.hibernate(true);
        self.settle();
        self.tag(tag);
        self.hibernate(false);
    }

    fn declare_copy(&mut self, tag: &str) {
        let annotations = Arc::make_mut(&mut self.cluster).annotations_mut();
        annotations.insert(ANNOTATION_COPY.to_owned(), image(tag));
        self.tag(tag);
    }

    fn uids(&self) -> Vec<Option<String>> {
        self.pods.values().map(|pod| pod.uid.clone()).collect()
    }

    #[track_caller]
    fn assert_told(&self, start: &str) {
        assert!(self.told().starts_with(start), "{}", self.told());
    }
}

#[test]
fn a_newer_operator_keeps_their_pods_and_their_image() {
    let newer = Config {
        node_image_tag: "2".to_owned(),
        ..config()
    };
    for (are_down, is_rewritten) in [(false, false), (true, false), (false, true)] {
        let mut world = World::left_by_0_1();
        let uids = world.uids();
        if is_rewritten {
            let mirror = "mirror.example.org/kvnode:1.0.0".to_owned();
            world.pods.values_mut().for_each(|pod| pod.container_image = Some(mirror.clone()));
            world.images_of_0_1.insert(mirror);
        }
        world.down.extend(uids.iter().filter(|_| are_down).cloned());
        for second in 0..20 {
            world.down.retain(|_| second < 10);
            world.tick();
            world.carry_out(world.decide(&newer).unwrap(), ALL);
            assert_eq!(world.set.as_ref().unwrap().image, Some(image("1.0.0")));
        }
        world.assert_told("Ready");
        assert_eq!(world.uids(), uids);
    }
}

#[test]
fn a_field_that_0_1_did_not_know_restarts_its_pods() {
    let mut world = World::left_by_0_1();
    let uids = world.uids();
    world.edit(|spec| spec.termination_grace_period_seconds = 100);
    world.settle();
    assert!(world.uids().iter().all(|uid| !uids.contains(uid)));
    assert_eq!(world.tags(), ["1.0.0"; 3]);
}

#[test]
fn a_newer_image_reaches_no_running_member() {
    let mut world = World::of_0_1(3);
    let uids = world.uids();
    world.tag("2");
    world.settle();
    world.assert_told("StopRequired: the image example.org/kvnode:2 is not rolled out");
    assert_eq!(world.uids(), uids);

    // They are still repaired and scaled.
    world.delete_claim(1);
    world.settle();
    (0..3).for_each(|ordinal| world.delete(&world.pod_name(ordinal)));
    world.edit(|spec| spec.replicas = 5);
    world.settle();
    assert_eq!((world.tags(), world.voters().count()), (vec![OLD; 5], 5));
    world.tag(OLD);
    world.settle();
    world.assert_told("Ready");
}

#[test]
fn hibernation_and_the_new_image_come_in_either_order() {
    let edits: [fn(&mut World); 2] = [|world| world.tag("2"), |world| world.hibernate(true)];
    for (first, second, seconds_between) in [(0, 1, 0), (0, 1, 20), (1, 0, 1), (1, 0, 20)] {
        for writes in [1, 2, 3, ALL] {
            let mut world = World::of_0_1(3);
            // A closed window must not wake them on the template from before.
            world.edit(|spec| spec.maintenance.window = from_value(json!({"schedule": "0 2 * * *", "duration": "1h"})).unwrap());
            let group = world.group.clone();
            edits[first](&mut world);
            world.run(seconds_between);
            edits[second](&mut world);
            world.look(writes);
            world.settle();
            world.assert_told("Hibernated");
            world.hibernate(false);
            world.look(writes);
            world.settle();
            world.assert_told("Ready");
            assert_eq!((world.tags(), &world.group), (vec!["2"; 3], &group));
        }
    }
}

#[test]
fn members_that_are_woken_before_all_have_stopped_stay_on_0_1() {
    let mut world = World::of_0_1(3);
    world.tag("2");
    world.hibernate(true);
    world.look(ALL);
    world.hibernate(false);
    world.settle();
    world.assert_told("StopRequired");
    assert_eq!(world.tags(), [OLD; 3]);
}

#[test]
fn a_slow_migration_is_neither_stuck_nor_taken_back() {
    for replicas in [1, 3] {
        let mut world = World::of_0_1(replicas);
        match replicas {
            1 => world.tag("mute"),
            _ => world.stop_all_and_start("mute"),
        }
        world.run(10);
        let uids = world.uids();
        for _ in 0..12 {
            world.now += Duration::from_secs(60);
            world.run(2);
            assert!(!world.told().starts_with("RolloutStuck"), "{}", world.told());
        }
        world.fate = |_| None;
        world.settle();
        world.assert_told("Ready");
        assert_eq!((world.tags(), world.uids()), (vec!["mute"; replicas as usize], uids));
    }
}

#[test]
fn only_the_user_goes_back_from_an_image_that_does_not_start() {
    for replicas in [1, 3] {
        let mut world = World::of_0_1(replicas);
        world.stop_all_and_start("blocked");
        world.run(20);
        world.now += Duration::from_secs(700);
        world.run(20);
        assert_eq!(world.tags(), vec!["blocked"; replicas as usize]);
        world.tag(OLD);
        world.settle();
        world.assert_told("Ready");
    }
}

#[test]
fn one_migrated_member_closes_the_way_back() {
    let mut world = World::of_0_1(3);
    world.stop_all_and_start("2");
    world.look(ALL);
    world.down.extend(world.uids().into_iter().skip(1));
    world.run(3);
    world.tag(OLD);
    world.delete("prod-s0-0");
    world.down.clear();
    world.settle();
    world.assert_told("RolloutStuck: the image example.org/kvnode:0.1.0 is not rolled out");
    assert_eq!(world.tags(), ["2"; 3]);
}

#[test]
fn a_declared_copy_is_rolled_out_and_an_undeclared_one_is_recognized() {
    let mut declared = World::of_0_1(3);
    declared.declare_copy(COPY);
    let mut undeclared = World::of_0_1(3);
    undeclared.stop_all_and_start(COPY);
    for mut world in [declared, undeclared] {
        world.settle();
        world.assert_told("Ready");
        world.tag("2");
        world.settle();
        world.assert_told("StopRequired");
        assert_eq!(world.tags(), [COPY; 3]);
    }
}

#[test]
fn a_wrong_declaration_migrates_one_member_only() {
    let mut world = World::of_0_1(3);
    world.declare_copy("2");
    world.settle();
    world.assert_told("StopRequired: the data of prod-s0-2 is migrated");
    assert_eq!(world.tags(), [OLD, OLD, "2"]);
    world.stop_all_and_start("2");
    world.settle();
    world.assert_told("Ready");
}

#[test]
fn fields_that_they_cannot_obey_are_reported_and_wait_for_the_upgrade() {
    let mut world = World::of_0_1(3);
    let uids = world.uids();
    world.edit(|spec| {
        spec.otlp = from_value(json!({"endpoint": "http://collector:4318"})).unwrap();
        spec.storage.auto_grow = from_value(json!({"max": "2Gi"})).unwrap();
        spec.maintenance.hold_level = true;
    });
    world.settle();
    world.assert_told("StopRequired: the members run kvnode 0.1.0, which cannot obey maintenance.holdLevel, otlp, storage.autoGrow");
    assert_eq!((world.uids(), world.settings.as_ref().unwrap().0.hold_level), (uids, false));
    world.stop_all_and_start("2");
    world.settle();
    world.assert_told("Ready");
    // An image of 0.1.0 that is refused changes no setting.
    world.tag(OLD);
    world.settle();
    assert!(world.settings.as_ref().unwrap().0.hold_level);
}

/// Random faults and edits, among them newer images and hibernations. Every reconcile is judged by [`World::judge_releases`].
#[test]
fn the_releases_never_mix_whatever_happens() {
    for seed in 0..std::env::var("SEEDS").map_or(60, |seeds| seeds.parse().unwrap()) {
        println!("seed {seed}");
        let mut rng = Rng::with_seed(seed);
        let mut world = World::of_0_1([1, 3, 3, 5][rng.usize(..4)]);
        for _ in 0..80 {
            match rng.u32(..16) {
                0..4 => world.disturb(&mut rng),
                4 => world.hibernate(rng.bool()),
                _ => {}
            }
            world.look(rng.usize(..12));
        }
    }
}
