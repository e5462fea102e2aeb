//! Tests with members of release 0.1.0: the takeover from its operator, and the upgrade that stops all members.

use super::*;
use crate::cluster::{observe::release_0_1::ANNOTATION_COPY, stop_all::upgrade_note};

const OLD: &str = "0.1.0";
const COPY: &str = "copy";

fn image(tag: &str) -> String {
    format!("example.org/kvnode:{tag}")
}

impl Simulator {
    fn running_0_1(replicas: i32) -> Self {
        let mut sim = Simulator::from_spec(&format!("{{replicas: {replicas}, image: {{tag: {OLD}}}, storage: {{size: 1Gi}}}}"));
        sim.images_of_0_1 = [OLD, COPY].map(image).into();
        sim.converge();
        sim
    }

    /// Three members as the 0.1.0 operator leaves them, in a KvCluster that sets no image.
    fn left_by_0_1() -> Self {
        let mut sim = Simulator::running(3);
        let image = image("1.0.0");
        let hash = Some("6bfda662b9927f38".to_owned());
        sim.images_of_0_1.insert(image.clone());
        for pod in sim.pods.values_mut() {
            pod.image = None;
            pod.spec_hash = hash.clone();
        }
        let set = &mut sim.set.as_mut().unwrap().info;
        set.spec_hash = hash;
        set.applied_by_0_1 = Some(image);
        let shard = &mut sim.status.shards[0];
        shard.image = None;
        shard.level = None;
        shard.pods = None;
        shard.rollout = None;
        sim
    }

    fn runs_0_1(&self, pod: &PodInfo) -> bool {
        pod.container_image.as_ref().is_some_and(|image| self.images_of_0_1.contains(image))
    }

    /// Asserts that no pod is created while a pod of the other release runs, unless the user has declared a copy, which may be wrong.
    pub(super) fn check_no_mixed_releases(&self, after: &Simulator) {
        let created = after.pods.iter().filter(|(ordinal, _)| !self.pods.contains_key(ordinal));
        for (ordinal, new) in created.filter(|_| !self.cluster.annotations().contains_key(ANNOTATION_COPY)) {
            let differs = |other: &PodInfo| self.runs_0_1(other) != self.runs_0_1(new) && !other.never_ran && !other.deleting;
            assert!(!after.pods.values().any(differs), "pod {ordinal} mixes the releases: {after:#?}");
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

    fn declare_copy(&mut self, tag: &str) {
        let annotations = Arc::make_mut(&mut self.cluster).annotations_mut();
        annotations.insert(ANNOTATION_COPY.to_owned(), image(tag));
        self.set_tag(tag);
    }

    fn uids(&self) -> Vec<Option<String>> {
        self.pods.values().map(|pod| pod.uid.clone()).collect()
    }

    #[track_caller]
    fn assert_status(&self, prefix: &str) {
        assert!(self.ready_text().starts_with(prefix), "{}", self.ready_text());
    }
}

#[test]
fn newer_operator_keeps_pods_and_image() {
    let newer = Config {
        node_image_tag: "2".to_owned(),
        ..config()
    };
    for (are_down, is_rewritten) in [(false, false), (true, false), (false, true)] {
        let mut sim = Simulator::left_by_0_1();
        let uids = sim.uids();
        if is_rewritten {
            let mirror = "mirror.example.org/kvnode:1.0.0".to_owned();
            sim.pods.values_mut().for_each(|pod| pod.container_image = Some(mirror.clone()));
            sim.images_of_0_1.insert(mirror);
        }
        sim.down.extend(uids.iter().filter(|_| are_down).cloned());
        for second in 0..20 {
            sim.down.retain(|_| second < 10);
            sim.tick();
            sim.execute(sim.decide(&newer).unwrap(), ALL);
            assert_eq!(sim.set.as_ref().unwrap().image, Some(image("1.0.0")));
        }
        sim.assert_status("Ready");
        assert_eq!(sim.uids(), uids);
    }
}

#[test]
fn field_unknown_to_0_1_restarts_its_pods() {
    let mut sim = Simulator::left_by_0_1();
    let uids = sim.uids();
    sim.edit(|spec| spec.termination_grace_period_seconds = 100);
    sim.converge();
    assert!(sim.uids().iter().all(|uid| !uids.contains(uid)));
    assert_eq!(sim.tags(), ["1.0.0"; 3]);
}

#[test]
fn newer_image_is_not_rolled_out_to_running_members() {
    let mut sim = Simulator::running_0_1(3);
    let uids = sim.uids();
    sim.set_tag("2");
    sim.converge();
    sim.assert_status("StopRequired: the image example.org/kvnode:2 is not rolled out");
    assert_eq!(sim.uids(), uids);

    // They are still repaired and scaled.
    sim.delete_claim(1);
    sim.converge();
    (0..3).for_each(|ordinal| sim.delete_pod(&sim.pod_name(ordinal)));
    sim.edit(|spec| spec.replicas = 5);
    sim.converge();
    assert_eq!((sim.tags(), sim.voters().count()), (vec![OLD; 5], 5));
    sim.set_tag(OLD);
    sim.converge();
    sim.assert_status("Ready");
}

#[test]
fn hibernation_and_image_change_work_in_either_order() {
    let edits: [fn(&mut Simulator); 2] = [|sim| sim.set_tag("2"), |sim| sim.hibernate(true)];
    for (first, second, seconds_between) in [(0, 1, 0), (0, 1, 20), (1, 0, 1), (1, 0, 20)] {
        for writes in [1, 2, 3, ALL] {
            let mut sim = Simulator::running_0_1(3);
            // A closed maintenance window must not make them wake on the previous template.
            sim.edit(|spec| spec.maintenance.window = from_value(json!({"schedule": "0 2 * * *", "duration": "1h"})).unwrap());
            let group = sim.group.clone();
            edits[first](&mut sim);
            sim.run(seconds_between);
            edits[second](&mut sim);
            sim.reconcile(writes);
            sim.converge();
            sim.assert_status("Hibernated");
            sim.hibernate(false);
            sim.reconcile(writes);
            sim.converge();
            sim.assert_status("Ready");
            assert_eq!((sim.tags(), &sim.group), (vec!["2"; 3], &group));
        }
    }
}

#[test]
fn members_woken_before_all_have_stopped_stay_on_0_1() {
    let mut sim = Simulator::running_0_1(3);
    sim.set_tag("2");
    sim.hibernate(true);
    sim.reconcile(ALL);
    sim.hibernate(false);
    sim.converge();
    sim.assert_status("StopRequired");
    assert_eq!(sim.tags(), [OLD; 3]);
}

#[test]
fn slow_migration_is_neither_stuck_nor_rolled_back() {
    for replicas in [1, 3] {
        let mut sim = Simulator::running_0_1(replicas);
        match replicas {
            1 => sim.set_tag("mute"),
            _ => sim.stop_all_and_start("mute"),
        }
        sim.run(10);
        let uids = sim.uids();
        for _ in 0..12 {
            sim.now += Duration::from_secs(60);
            sim.run(2);
            assert!(!sim.ready_text().starts_with("RolloutStuck"), "{}", sim.ready_text());
        }
        sim.stuck_state = |_| None;
        sim.converge();
        sim.assert_status("Ready");
        assert_eq!((sim.tags(), sim.uids()), (vec!["mute"; replicas as usize], uids));
    }
}

#[test]
fn failed_upgrade_is_rolled_back_only_by_the_user() {
    for replicas in [1, 3] {
        let mut sim = Simulator::running_0_1(replicas);
        sim.stop_all_and_start("blocked");
        sim.run(20);
        sim.now += Duration::from_secs(700);
        sim.run(20);
        assert_eq!(sim.tags(), vec!["blocked"; replicas as usize]);
        sim.set_tag(OLD);
        sim.converge();
        sim.assert_status("Ready");
    }
}

#[test]
fn one_migrated_member_prevents_rollback() {
    let mut sim = Simulator::running_0_1(3);
    sim.stop_all_and_start("2");
    sim.reconcile(ALL);
    sim.down.extend(sim.uids().into_iter().skip(1));
    sim.run(3);
    sim.set_tag(OLD);
    sim.delete_pod("prod-s0-0");
    sim.down.clear();
    sim.converge();
    sim.assert_status("RolloutStuck: the image example.org/kvnode:0.1.0 is not rolled out");
    assert!(
        sim.ready_text().contains("Set spec.image to example.org/kvnode:2 or"),
        "{}",
        sim.ready_text()
    );
    assert_eq!(sim.tags(), ["2"; 3]);
}

#[test]
fn declared_copy_is_rolled_out_and_undeclared_copy_is_detected() {
    let mut declared = Simulator::running_0_1(3);
    declared.declare_copy(COPY);
    let mut undeclared = Simulator::running_0_1(3);
    undeclared.stop_all_and_start(COPY);
    for mut sim in [declared, undeclared] {
        sim.converge();
        sim.assert_status("Ready");
        sim.set_tag("2");
        sim.converge();
        sim.assert_status("StopRequired");
        assert_eq!(sim.tags(), [COPY; 3]);
    }
}

#[test]
fn wrong_declaration_migrates_only_one_member() {
    let mut sim = Simulator::running_0_1(3);
    sim.declare_copy("2");
    sim.converge();
    sim.assert_status("StopRequired: the data of prod-s0-2 is migrated");
    assert_eq!(sim.tags(), [OLD, OLD, "2"]);
    sim.stop_all_and_start("2");
    sim.converge();
    sim.assert_status("Ready");
}

#[test]
fn unsupported_fields_are_reported_and_wait_for_the_upgrade() {
    let mut sim = Simulator::running_0_1(3);
    let uids = sim.uids();
    sim.edit(|spec| {
        spec.otlp = from_value(json!({"endpoint": "http://collector:4318"})).unwrap();
        spec.storage.auto_grow = from_value(json!({"max": "2Gi"})).unwrap();
        spec.maintenance.hold_level = true;
    });
    sim.converge();
    sim.assert_status("StopRequired: the members run kvnode 0.1.0, which does not support maintenance.holdLevel, otlp, storage.autoGrow");
    assert_eq!((sim.uids(), sim.settings.as_ref().unwrap().0.hold_level), (uids, false));
    sim.stop_all_and_start("2");
    sim.converge();
    sim.assert_status("Ready");
    // A rejected 0.1.0 image does not change the settings.
    sim.set_tag(OLD);
    sim.converge();
    assert!(sim.settings.as_ref().unwrap().0.hold_level);
}

/// Injects random faults and edits, including newer images and hibernation. [`Simulator::check_no_mixed_releases`] checks every reconcile.
#[test]
fn releases_never_mix_under_random_faults() {
    let default = kvfleet_harness::cases::count(10, 60);
    for seed in 0..std::env::var("SEEDS").map_or(default, |seeds| seeds.parse().unwrap()) {
        println!("seed {seed}");
        let mut rng = Rng::with_seed(seed);
        let mut sim = Simulator::running_0_1([1, 3, 3, 5][rng.usize(..4)]);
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

#[test]
fn upgrade_note_mentions_hibernation_only_if_it_is_needed() {
    for (sim, needs_stop) in [
        (Simulator::running_0_1(3), true),
        (Simulator::running_0_1(1), false),
        (Simulator::running(3), false),
    ] {
        let note = upgrade_note(&sim.observe(), &image(sim.tags()[0]), &image("2"));
        assert!(note.contains("set spec.image.tag"), "{note}");
        assert_eq!(note.contains("spec.maintenance.hibernated"), needs_stop, "{note}");
    }
}
