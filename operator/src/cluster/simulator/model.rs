//! Seeded model test of the whole plan under random faults, edits and operator crashes.
//!
//! Invariants:
//! - No step takes down a live voter while another is missing.
//! - No data that might be the last copy is released, and the leader receives no request that it must reject.
//! - A group on persistent volumes is formed only once.
//! - Once the faults stop, the shard converges to the spec, and to the same state after a crash at any write.
//! - During CA rotations all pods and the operator trust each other, and every rotation completes.

mod certificates;
mod classes;
mod floor;
mod membership;
mod rollouts;
mod switchover_tests;

use fastrand::Rng;
use kvfleet_crds::{
    KvClusterSpec,
    cluster::WhenScaled,
    conditions::{ConditionType, find},
};
use serde_json::{from_value, json};

use self::certificates::Certificates;
use super::*;
use crate::cluster::{
    fixtures::{cluster, config},
    plan::{restart, volumes},
};

/// Tags of images that cannot be pulled, never start, and run without responding, respectively.
const BAD_TAGS: [&str; 3] = ["blocked", "slow", "mute"];
const ALL: usize = usize::MAX;

impl Simulator {
    fn from_spec(spec: &str) -> Self {
        Simulator {
            stuck_state: |image| match image.rsplit_once(':')?.1 {
                "blocked" => Some(PodState::Blocked("no such image".to_owned())),
                "slow" => Some(PodState::Starting),
                "late" => Some(PodState::Blocked("it cannot be scheduled: no node".to_owned())),
                "mute" => Some(PodState::Running),
                _ => None,
            },
            ..Simulator::new(cluster(spec), 0, "2026-01-01T00:00:00Z".parse().unwrap())
        }
    }

    pub(crate) fn running(replicas: i32) -> Self {
        let mut sim = Simulator::from_spec(&format!("{{replicas: {replicas}, storage: {{size: 1Gi}}}}"));
        sim.converge();
        sim
    }

    pub(crate) fn edit(&mut self, edit: impl FnOnce(&mut KvClusterSpec)) {
        let cluster = Arc::make_mut(&mut self.cluster);
        edit(&mut cluster.spec);
        *cluster.metadata.generation.as_mut().unwrap() += 1;
    }

    pub(crate) fn set_tag(&mut self, tag: &str) {
        self.edit(|spec| spec.image.tag = Some(tag.to_owned()));
    }

    /// Runs one reconcile with at most `writes` writes, checks the invariants against the true state, and advances one second.
    fn reconcile(&mut self, writes: usize) -> Vec<Step> {
        self.elect(None);
        let decision = self.decide(&config()).unwrap();
        let steps = decision.steps.clone();
        let before = self.clone();
        self.execute(decision, writes);
        before.check_invariants(self, &steps);
        self.tick();
        before.check_no_mixed_images(self);
        steps
    }

    fn check_invariants(&self, after: &Simulator, steps: &[Step]) {
        let last = steps.last().unwrap();
        if let Step::Change(change) = last {
            self.check_request(&change.action);
        }
        if matches!(last, Step::Volumes(volumes::Action::DeleteOutdated { .. })) {
            self.check_claim_deletion(after);
        }
        assert!(!matches!(last, Step::RecordIntent(_)) || self.group.is_empty(), "formed twice");
        if matches!(last, Step::Hibernate | Step::Rebuild(_)) {
            return;
        }
        let has_slot = |sim: &Simulator, member: &SimMember| sim.set.as_ref().is_none_or(|set| member.ordinal < set.info.replicas);
        let serves = |sim: &Simulator, member: &SimMember| sim.is_live(member) && has_slot(sim, member);
        let lost: Vec<&SimMember> = self
            .voters()
            .filter(|member| serves(self, member) && !serves(after, member))
            .collect();
        assert!(lost.len() <= 1, "{steps:?} take down {lost:?}");
        let Some(lost) = lost.first() else { return };
        let is_removed = !after.group.contains(lost);
        let stays = |member: &&SimMember| member != lost && (!is_removed || (member.ordinal as i32) < self.cluster.spec.replicas);
        let missing = self.voters().filter(stays).find(|member| !self.is_caught_up(member));
        assert_eq!(missing, None, "{steps:?} take down a second voter");
        assert!(is_removed || self.voters().count() != 2, "{steps:?} lose the quorum");
        assert!(is_removed || !self.disks[&lost.ordinal].fenced, "{steps:?} restart a fenced member");
        if matches!(last, Step::Restart(_)) && self.voters().count() > 1 {
            assert_ne!(self.leader.as_ref(), Some(*lost), "{steps:?} precede the leadership transfer");
        }
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.reconcile(ALL);
        }
    }

    /// Reconciles until the plan has been idle six times in a row. Returns the number of reconciles before that.
    fn converge(&mut self) -> usize {
        let mut idle = 0;
        let mut steps = Vec::new();
        for index in 0..400 {
            steps = self.reconcile(ALL);
            let is_halted = matches!(
                &steps[..],
                [Step::Restart(restart::Restart {
                    action: restart::Action::Halt(_),
                    ..
                })]
            ) || self.ready_text().starts_with("VolumeChangeBlocked");
            idle = if self.lost_nodes.is_empty() && (is_halted || matches!(steps[..], [Step::Converged | Step::Hibernate])) {
                idle + 1
            } else {
                0
            };
            if idle == 6 {
                return index - 5;
            }
        }
        panic!("the plan does not converge: {steps:?}\n{}", self.summary());
    }

    /// The reason and message of the Ready condition.
    fn ready_text(&self) -> String {
        let ready = find(&self.status.conditions, ConditionType::READY).unwrap();
        format!("{}: {}", ready.reason, ready.message)
    }

    fn tags(&self) -> Vec<&str> {
        self.pods
            .values()
            .map(|pod| pod.image.as_ref().unwrap().rsplit_once(':').unwrap().1)
            .collect()
    }

    fn sizes(&self) -> Vec<&str> {
        let statuses = self.claims.values().map(|claim| claim.status.as_ref().unwrap());
        statuses
            .map(|status| status.capacity.as_ref().unwrap()["storage"].0.as_str())
            .collect()
    }

    /// Summarizes the state without ids and times. `serial` counts every pod and data directory ever created.
    fn summary(&self) -> String {
        let set = self.set.as_ref().map(|set| (set.info.replicas, &set.image, &set.info.claim_size));
        let mut group: Vec<_> = self
            .group
            .iter()
            .map(|member| (member.ordinal, member.voter, self.is_live(member)))
            .collect();
        group.sort_unstable();
        let settings = self.settings.as_ref().map(|(settings, _)| settings.hold_level);
        format!(
            "{:?}",
            (
                self.ready_text(),
                set,
                self.tags(),
                self.sizes(),
                self.classes(),
                group,
                settings,
                self.serial
            )
        )
    }

    fn delete_claim(&mut self, ordinal: u32) {
        self.claims
            .entry(ordinal)
            .and_modify(|claim| claim.metadata.deletion_timestamp = Some(Time(self.now)));
    }

    /// Deletes a pod's node and its local volume. The pod remains until Kubernetes or the operator removes it.
    fn lose_node(&mut self, ordinal: u32) {
        if self.pods.get(&ordinal).is_some_and(|pod| pod.node.is_some()) {
            self.lost_nodes.entry(ordinal).or_insert(self.now);
            self.wipe(ordinal);
            self.stranded.insert(ordinal);
        }
    }

    /// Whether the member's data exists and is undamaged, even if its process is down.
    fn is_intact(&self, member: &SimMember) -> bool {
        self.disks
            .get(&member.ordinal)
            .is_some_and(|disk| disk.id == member.id && !disk.quarantined)
    }

    /// Whether the group can recover from one more lost copy. The loss of a majority needs manual recovery, so it is not injected.
    fn can_lose_data(&self) -> bool {
        let none_deleted = self.claims.values().all(|claim| claim.metadata.deletion_timestamp.is_none());
        let is_formed = self.observe().formation() == kvfleet_crds::cluster::Formation::Formed;
        is_formed && self.voters().count() >= 3 && self.voters().all(|voter| self.is_intact(voter)) && none_deleted
    }

    fn inject_fault(&mut self, rng: &mut Rng) {
        let ordinal = rng.u32(..self.pods.len().max(1) as u32);
        let now = Time(self.now);
        let pod = self.pod_name(ordinal);
        match rng.u32(..26) {
            0 | 1 => self.down.extend(self.pods.get(&ordinal).map(|pod| pod.uid.clone())),
            2..=4 => self.down.clear(),
            5 => self.delete_pod(&pod),
            6 if self.can_lose_data() => drop(self.wipe(ordinal)),
            7 if self.can_lose_data() => self.delete_claim(ordinal),
            8 if self.can_lose_data() => drop(self.disks.entry(ordinal).and_modify(|disk| disk.quarantined = true)),
            9 => self.set.iter_mut().for_each(|set| set.info.deleting = true),
            10 => self.set.iter_mut().for_each(|set| set.info.replicas = rng.u32(..8)),
            11 => self.edit(|spec| {
                spec.replicas = [1, 3, 5, 7][rng.usize(..4)];
                spec.maintenance.fenced_members = Vec::new();
            }),
            12 => self.set_tag(BAD_TAGS[rng.usize(..3)]),
            13 | 14 => self.set_tag(&rng.u32(..3).to_string()),
            15 => self.edit(|spec| spec.maintenance.restarted_at = Some(now)),
            16 => self.edit(grow),
            17 => self.edit(|spec| spec.maintenance.hibernated = !spec.maintenance.hibernated && rng.bool()),
            18 => self.edit(|spec| spec.maintenance.fenced_members = Vec::from_iter((spec.replicas > 1 && rng.bool()).then_some(pod))),
            19 | 20 if self.can_lose_data() => self.lose_node(ordinal),
            21 | 22 => self.cordoned = self.pods.keys().copied().filter(|_| rng.bool()).collect(),
            23 | 24 => self.set_class(["fast", "slow"][rng.usize(..2)]),
            _ => self.now += Duration::from_secs(rng.u64(..700)),
        }
    }
}

fn grow(spec: &mut KvClusterSpec) {
    spec.storage.size = from_value(json!(format!("{}Gi", (spec.storage.size.bytes().unwrap() >> 30) + 1))).unwrap();
}

fn run_seed(seed: u64) {
    let mut rng = Rng::with_seed(seed);
    let mut sim = Simulator::from_spec(&format!("{{replicas: {}, storage: {{size: 1Gi}}}}", [1, 3, 3, 5][rng.usize(..4)]));
    let when_scaled = [WhenScaled::Delete, WhenScaled::Retain][seed as usize % 2];
    Arc::make_mut(&mut sim.cluster).spec.storage.retention.when_scaled = when_scaled;
    sim.join_seconds = (seed % 3) as u32 * 2;
    let mut max_pods = None;
    // Only some seeds use certificates, because real signatures dominate the run time.
    let mut certificates = seed.is_multiple_of(5).then(Certificates::new);
    for _ in 0..80 {
        if rng.u32(..4) == 0 {
            sim.inject_fault(&mut rng);
        }
        if let Some(certificates) = &mut certificates {
            certificates.inject_fault(&mut rng);
            certificates.reconcile(&sim, &mut rng);
        }
        sim.reconcile(rng.usize(..12));
        max_pods = max_pods.max(sim.status.shards.first().and_then(|shard| shard.pods));
    }
    sim.down.clear();
    sim.set_tag(&rng.u32(..4).to_string());
    sim.edit(|spec| {
        spec.maintenance.hibernated = false;
        spec.maintenance.fenced_members = Vec::new();
        // A single member on a deleted claim can only be replaced after a scale-out.
        spec.replicas = spec.replicas.max(3);
    });
    sim.converge();
    sim.now = sim.now.max(sim.next_transfer);
    sim.run(3);
    if let Some(certificates) = &mut certificates {
        assert!(
            (0..100).any(|_| certificates.reconcile(&sim, &mut rng)),
            "the rotation does not complete"
        );
    }
    let is_cordoned = |member: &SimMember| sim.cordoned.contains(&member.ordinal);
    assert!(
        !is_cordoned(&sim.leader.unwrap()) || sim.voters().all(is_cordoned),
        "the primary stays on a cordoned node"
    );
    // A StatefulSet that was manually scaled up and down between two reconciles leaves claims that the operator does not know about. They
    // are not deleted.
    max_pods = max_pods.max(sim.status.shards[0].pods).max(sim.status.shards[0].most_pods);
    let checked_pods = match when_scaled {
        WhenScaled::Delete => max_pods,
        WhenScaled::Retain => sim.status.shards[0].pods,
    };
    sim.claims.retain(|ordinal, _| Some(*ordinal) < checked_pods);
    let spec = &sim.cluster.spec;
    let state = sim.summary();
    let replicas = spec.replicas as usize;
    assert!(sim.ready_text().starts_with("Ready"), "{state}");
    assert_eq!(sim.tags(), vec![spec.image.tag.as_deref().unwrap(); replicas], "{state}");
    assert_eq!(sim.sizes(), vec![spec.storage.size.as_str(); replicas], "{state}");
    assert_eq!(
        sim.classes(),
        vec![spec.storage.storage_class_name.as_deref().unwrap_or_default(); replicas],
        "{state}"
    );
    assert_eq!(
        (sim.voters().filter(|member| sim.is_live(member)).count(), sim.group.len()),
        (replicas, replicas),
        "{state}"
    );
}

/// Runs this many seeds, and reports those that fail.
fn run_seeds(seeds: u64, mut run: impl FnMut(u64)) {
    let failed: Vec<u64> = (0..seeds)
        .filter(|seed| std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(*seed))).is_err())
        .take(20)
        .collect();
    assert!(failed.is_empty(), "seeds {failed:?}");
}

#[test]
fn plan_is_safe_and_converges_under_random_faults() {
    run_seeds(kvfleet_harness::cases::count(15, 150), run_seed);
}

#[test]
fn lost_node_is_replaced_before_kubernetes_removes_its_pod() {
    for ordinal in 0..3 {
        let mut sim = Simulator::running(3);
        sim.lose_node(ordinal);
        sim.run(2);
        assert!(!sim.ready_text().starts_with("Ready"), "{}", sim.summary());
        sim.run(28);
        assert!(sim.ready_text().starts_with("Ready"), "{}", sim.summary());
    }
}

#[test]
fn crash_at_any_write_converges_to_the_same_state() {
    type Workflow = fn(&mut Simulator);
    let workflows: [(&str, Workflow); 16] = [
        ("Ready", |sim| *sim = Simulator::from_spec("{storage: {size: 1Gi}}")),
        ("Ready", |sim| sim.edit(|spec| spec.replicas = 5)),
        ("Ready", |sim| sim.edit(|spec| spec.replicas = 1)),
        ("Ready", |sim| sim.edit(|spec| spec.maintenance.hold_level = true)),
        ("Ready", |sim| sim.edit(grow)),
        ("Ready", |sim| sim.set_class("fast")),
        ("Ready", |sim| sim.delete_claim(1)),
        ("Ready", |sim| sim.lose_node(0)),
        ("Ready", |sim| sim.cordoned.extend([0, 1])),
        ("Ready", |sim| sim.set_tag("2")),
        ("RolloutStuck", |sim| sim.set_tag("blocked")),
        ("MemberFenced", |sim| {
            sim.edit(|spec| spec.maintenance.fenced_members = vec!["prod-s0-0".to_owned()])
        }),
        ("Hibernated", |sim| sim.edit(|spec| spec.maintenance.hibernated = true)),
        ("Ready", |sim| {
            sim.edit(|spec| spec.maintenance.hibernated = true);
            sim.converge();
            sim.edit(|spec| spec.maintenance.hibernated = false);
        }),
        ("Ready", |sim| {
            *sim = Simulator::from_spec("{storage: {size: 1Gi, engine: memory}}");
            sim.converge();
            sim.set_tag("2");
        }),
        ("Ready", |sim| {
            sim.wipe(0);
            sim.wipe(1);
            sim.run(3);
            let request = json!({"shard": 0, "survivors": ["prod-s0-2"], "acknowledgeDataLoss": sim.status.cluster_id});
            sim.edit(|spec| spec.rebuild = from_value(request).unwrap());
        }),
    ];
    for (number, (reason, setup)) in workflows.into_iter().enumerate() {
        let mut sim = Simulator::running(3);
        setup(&mut sim);
        let mut baseline = sim.clone();
        let reconciles = baseline.converge();
        assert!(
            reconciles > 0 && baseline.ready_text().starts_with(reason),
            "workflow {number}: {}",
            baseline.summary()
        );
        for index in 0..reconciles {
            let before = sim.clone();
            for writes in 0..=sim.reconcile(ALL).len() + 1 {
                let mut crashed = before.clone();
                crashed.reconcile(writes);
                // The next operator starts either immediately or after all timeouts have expired.
                (0..(index + writes) % 2 * 130).for_each(|_| crashed.tick());
                crashed.converge();
                assert_eq!(
                    crashed.summary(),
                    baseline.summary(),
                    "workflow {number}, reconcile {index}, {writes} writes"
                );
            }
        }
    }
}

#[test]
fn new_image_reaches_a_quarantined_shard_and_no_data_is_discarded() {
    let closed_window = "maintenance: {window: {schedule: '0 3 1 6 *', duration: 1h}}";
    for (replicas, extra) in [(1, ""), (3, ""), (5, ""), (3, closed_window)] {
        let mut sim = Simulator::from_spec(&format!("{{replicas: {replicas}, storage: {{size: 1Gi}}, {extra}}}"));
        sim.converge();
        let data = |sim: &Simulator| Vec::from_iter(sim.disks.values().map(|disk| disk.id));
        let before = data(&sim);
        sim.disks.values_mut().for_each(|disk| disk.quarantined = true);
        sim.run(5);
        sim.now += Duration::from_secs(3_600);
        sim.run(5);
        sim.set_tag("fixed");
        for _ in 0..60 {
            sim.run(1);
            for (ordinal, _) in sim.pods.iter().filter(|(_, pod)| pod.image.as_ref().unwrap().ends_with("fixed")) {
                sim.disks.entry(*ordinal).and_modify(|disk| disk.quarantined = false);
            }
        }
        assert_eq!((sim.tags(), data(&sim)), (vec!["fixed"; replicas], before), "{}", sim.summary());
        assert!(sim.ready_text().starts_with("Ready"), "{}", sim.summary());
    }
}
