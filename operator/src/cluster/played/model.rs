//! The whole plan under random faults, edits and crashes of the operator. A seed decides all of it.
//!
//! What must hold: no step costs a live voter while another is missing; a group on volumes is formed once; when the faults stop, the plan
//! ends, with everything as the spec says; and it ends in the same state after a crash at any write. Through rotations of the authority
//! all pods and the operator trust each other, and each rotation ends.

mod certificates;
mod release_0_1;
mod rollouts;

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
    plan::restart,
};

/// Tags of images that cannot be pulled, that never start, and that run without answering.
const BAD: [&str; 3] = ["blocked", "slow", "mute"];
const ALL: usize = usize::MAX;

impl World {
    fn applied(spec: &str) -> Self {
        World {
            fate: |image| match image.rsplit_once(':')?.1 {
                "blocked" => Some(PodState::Blocked("no such image".to_owned())),
                "slow" => Some(PodState::Starting),
                "mute" => Some(PodState::Running),
                _ => None,
            },
            ..World::new(cluster(spec), 0, "2026-01-01T00:00:00Z".parse().unwrap())
        }
    }

    pub(crate) fn running(replicas: i32) -> Self {
        let mut world = World::applied(&format!("{{replicas: {replicas}, storage: {{size: 1Gi}}}}"));
        world.settle();
        world
    }

    pub(crate) fn edit(&mut self, edit: impl FnOnce(&mut KvClusterSpec)) {
        let cluster = Arc::make_mut(&mut self.cluster);
        edit(&mut cluster.spec);
        *cluster.metadata.generation.as_mut().unwrap() += 1;
    }

    pub(crate) fn tag(&mut self, tag: &str) {
        self.edit(|spec| spec.image.tag = Some(tag.to_owned()));
    }

    /// One look, of which so many writes are made, checked against what is really so; then a second passes.
    fn look(&mut self, writes: usize) -> Vec<Step> {
        self.elect(None);
        let decision = self.decide(&config()).unwrap();
        let (steps, before) = (decision.steps.clone(), self.clone());
        self.carry_out(decision, writes);
        before.judge(self, &steps);
        self.tick();
        before.judge_releases(self);
        steps
    }

    fn judge(&self, after: &World, steps: &[Step]) {
        let last = steps.last().unwrap();
        assert!(!matches!(last, Step::Intend(_)) || self.group.is_empty(), "formed twice");
        if matches!(last, Step::Hibernate | Step::Rebuild(_)) {
            return;
        }
        let has_place = |world: &World, seat: &Seat| world.set.as_ref().is_none_or(|set| seat.ordinal < set.seen.replicas);
        let serves = |world: &World, seat: &Seat| world.is_live(seat) && has_place(world, seat);
        let lost: Vec<&Seat> = self.voters().filter(|seat| serves(self, seat) && !serves(after, seat)).collect();
        assert!(lost.len() <= 1, "{steps:?} cost {lost:?}");
        let Some(lost) = lost.first() else { return };
        let is_removed = !after.group.contains(lost);
        let stays = |seat: &&Seat| seat != lost && (!is_removed || (seat.ordinal as i32) < self.cluster.spec.replicas);
        let missing = self.voters().filter(stays).find(|seat| !self.is_caught_up(seat));
        assert_eq!(missing, None, "{steps:?} cost a second voter");
        assert!(is_removed || self.voters().count() != 2, "{steps:?} cost the quorum");
        assert!(is_removed || !self.disks[&lost.ordinal].fenced, "{steps:?} restart a fenced member");
        if matches!(last, Step::Restart(_)) && self.voters().count() > 1 {
            assert_ne!(self.leader.as_ref(), Some(*lost), "{steps:?} come before the hand-over");
        }
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.look(ALL);
        }
    }

    /// Until there has been nothing to do for some looks. Returns how many it took.
    fn settle(&mut self) -> usize {
        let (mut calm, mut steps) = (0, Vec::new());
        for look in 0..400 {
            steps = self.look(ALL);
            let is_halted = matches!(
                &steps[..],
                [Step::Restart(restart::Restart {
                    act: restart::Act::Halt(_),
                    ..
                })]
            );
            calm = if self.nodeless.is_empty() && (is_halted || matches!(steps[..], [Step::Converged | Step::Hibernate])) {
                calm + 1
            } else {
                0
            };
            if calm == 6 {
                return look - 5;
            }
        }
        panic!("the plan does not end: {steps:?}\n{}", self.summary());
    }

    /// The reason and the message of Ready.
    fn told(&self) -> String {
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

    /// The state, without ids and times. The serial counts every pod and data directory that was ever made.
    fn summary(&self) -> String {
        let set = self.set.as_ref().map(|set| (set.seen.replicas, &set.image, &set.seen.claim_size));
        let mut group: Vec<_> = self
            .group
            .iter()
            .map(|seat| (seat.ordinal, seat.voter, self.is_live(seat)))
            .collect();
        group.sort_unstable();
        let settings = self.settings.as_ref().map(|(settings, _)| settings.hold_level);
        format!("{:?}", (self.told(), set, self.tags(), self.sizes(), group, settings, self.serial))
    }

    fn delete_claim(&mut self, ordinal: u32) {
        self.claims
            .entry(ordinal)
            .and_modify(|claim| claim.metadata.deletion_timestamp = Some(Time(self.now)));
    }

    /// With its local volume. Its pod stays until Kubernetes or the operator removes it.
    fn lose_node(&mut self, ordinal: u32) {
        if self.pods.get(&ordinal).is_some_and(|pod| pod.node.is_some()) {
            self.nodeless.entry(ordinal).or_insert(self.now);
            self.wipe(ordinal);
            self.stranded.insert(ordinal);
        }
    }

    /// Data is lost only where the rest can make up for it: the loss of a majority is for a person to mend.
    fn can_spare_data(&self) -> bool {
        let is_intact = |seat: &Seat| {
            self.disks
                .get(&seat.ordinal)
                .is_some_and(|disk| disk.id == seat.id && !disk.quarantined)
        };
        let are_kept = self.claims.values().all(|claim| claim.metadata.deletion_timestamp.is_none());
        let is_formed = self.observe().formation() == kvfleet_crds::cluster::Formation::Formed;
        is_formed && self.voters().count() >= 3 && self.voters().all(is_intact) && are_kept
    }

    fn disturb(&mut self, dice: &mut Rng) {
        let (ordinal, now) = (dice.u32(..self.pods.len().max(1) as u32), Time(self.now));
        let pod = self.pod_name(ordinal);
        match dice.u32(..24) {
            0 | 1 => self.down.extend(self.pods.get(&ordinal).map(|pod| pod.uid.clone())),
            2..=4 => self.down.clear(),
            5 => self.delete(&pod),
            6 if self.can_spare_data() => drop(self.wipe(ordinal)),
            7 if self.can_spare_data() => self.delete_claim(ordinal),
            8 if self.can_spare_data() => drop(self.disks.entry(ordinal).and_modify(|disk| disk.quarantined = true)),
            9 => self.set.iter_mut().for_each(|set| set.seen.deleting = true),
            10 => self.set.iter_mut().for_each(|set| set.seen.replicas = dice.u32(..8)),
            11 => self.edit(|spec| (spec.replicas, spec.maintenance.fenced_members) = ([1, 3, 5, 7][dice.usize(..4)], Vec::new())),
            12 => self.tag(BAD[dice.usize(..3)]),
            13 | 14 => self.tag(&dice.u32(..3).to_string()),
            15 => self.edit(|spec| spec.maintenance.restarted_at = Some(now)),
            16 => self.edit(grow),
            17 => self.edit(|spec| spec.maintenance.hibernated = !spec.maintenance.hibernated && dice.bool()),
            18 => self.edit(|spec| spec.maintenance.fenced_members = Vec::from_iter((spec.replicas > 1 && dice.bool()).then_some(pod))),
            19 | 20 if self.can_spare_data() => self.lose_node(ordinal),
            21 | 22 => self.cordoned = self.pods.keys().copied().filter(|_| dice.bool()).collect(),
            _ => self.now += Duration::from_secs(dice.u64(..700)),
        }
    }
}

fn grow(spec: &mut KvClusterSpec) {
    spec.storage.size = from_value(json!(format!("{}Gi", (spec.storage.size.bytes().unwrap() >> 30) + 1))).unwrap();
}

fn walk(seed: u64) {
    let mut dice = Rng::with_seed(seed);
    let mut world = World::applied(&format!("{{replicas: {}, storage: {{size: 1Gi}}}}", [1, 3, 3, 5][dice.usize(..4)]));
    let when_scaled = [WhenScaled::Delete, WhenScaled::Retain][seed as usize % 2];
    Arc::make_mut(&mut world.cluster).spec.storage.retention.when_scaled = when_scaled;
    let mut most_pods = None;
    // Real signatures cost more than all the rest.
    let mut certificates = seed.is_multiple_of(5).then(Certificates::new);
    for _ in 0..80 {
        if dice.u32(..4) == 0 {
            world.disturb(&mut dice);
        }
        if let Some(certificates) = &mut certificates {
            certificates.disturb(&mut dice);
            certificates.look(&world, &mut dice);
        }
        world.look(dice.usize(..12));
        most_pods = most_pods.max(world.status.shards.first().and_then(|shard| shard.pods));
    }
    world.down.clear();
    world.tag(&dice.u32(..4).to_string());
    world.edit(|spec| {
        (spec.maintenance.hibernated, spec.maintenance.fenced_members) = (false, Vec::new());
        // The deleted claim of an only member waits for this.
        spec.replicas = spec.replicas.max(3);
    });
    world.settle();
    world.now = world.now.max(world.next_handover);
    world.run(3);
    if let Some(certificates) = &mut certificates {
        assert!((0..100).any(|_| certificates.look(&world, &mut dice)), "the rotation does not end");
    }
    let is_cordoned = |seat: &Seat| world.cordoned.contains(&seat.ordinal);
    assert!(
        !is_cordoned(&world.leader.unwrap()) || world.voters().all(is_cordoned),
        "the primary stays on a cordoned node"
    );
    // A set that was scaled up and down by hand between two looks has made claims that the operator knows nothing of. They stay.
    most_pods = most_pods.max(world.status.shards[0].pods).max(world.status.shards[0].most_pods);
    let judged = match when_scaled {
        WhenScaled::Delete => most_pods,
        WhenScaled::Retain => world.status.shards[0].pods,
    };
    world.claims.retain(|ordinal, _| Some(*ordinal) < judged);
    let (spec, state) = (&world.cluster.spec, world.summary());
    let replicas = spec.replicas as usize;
    assert!(world.told().starts_with("Ready"), "{state}");
    assert_eq!(world.tags(), vec![spec.image.tag.as_deref().unwrap(); replicas], "{state}");
    assert_eq!(world.sizes(), vec![spec.storage.size.as_str(); replicas], "{state}");
    assert_eq!(
        (world.voters().filter(|seat| world.is_live(seat)).count(), world.group.len()),
        (replicas, replicas),
        "{state}"
    );
}

/// `SEEDS=5000` walks further.
#[test]
fn the_budget_holds_and_the_plan_ends_whatever_happens() {
    let seeds = std::env::var("SEEDS").map_or(150, |seeds| seeds.parse().unwrap());
    let failed: Vec<u64> = (0..seeds)
        .filter(|seed| std::panic::catch_unwind(|| walk(*seed)).is_err())
        .take(20)
        .collect();
    assert!(failed.is_empty(), "seeds {failed:?}");
}

#[test]
fn a_lost_node_is_made_up_for_before_kubernetes_removes_its_pod() {
    for ordinal in 0..3 {
        let mut world = World::running(3);
        world.lose_node(ordinal);
        world.run(2);
        assert!(!world.told().starts_with("Ready"), "{}", world.summary());
        world.run(28);
        assert!(world.told().starts_with("Ready"), "{}", world.summary());
    }
}

#[test]
fn a_crash_at_any_write_leads_to_the_same_end() {
    type Workflow = fn(&mut World);
    let workflows: [(&str, Workflow); 15] = [
        ("Ready", |world| *world = World::applied("{storage: {size: 1Gi}}")),
        ("Ready", |world| world.edit(|spec| spec.replicas = 5)),
        ("Ready", |world| world.edit(|spec| spec.replicas = 1)),
        ("Ready", |world| world.edit(|spec| spec.maintenance.hold_level = true)),
        ("Ready", |world| world.edit(grow)),
        ("Ready", |world| world.delete_claim(1)),
        ("Ready", |world| world.lose_node(0)),
        ("Ready", |world| world.cordoned.extend([0, 1])),
        ("Ready", |world| world.tag("2")),
        ("RolloutStuck", |world| world.tag("blocked")),
        ("MemberFenced", |world| {
            world.edit(|spec| spec.maintenance.fenced_members = vec!["prod-s0-0".to_owned()])
        }),
        ("Hibernated", |world| world.edit(|spec| spec.maintenance.hibernated = true)),
        ("Ready", |world| {
            world.edit(|spec| spec.maintenance.hibernated = true);
            world.settle();
            world.edit(|spec| spec.maintenance.hibernated = false);
        }),
        ("Ready", |world| {
            *world = World::applied("{storage: {size: 1Gi, engine: memory}}");
            world.settle();
            world.tag("2");
        }),
        ("Ready", |world| {
            world.wipe(0);
            world.wipe(1);
            world.run(3);
            let request = json!({"shard": 0, "survivors": ["prod-s0-2"], "acknowledgeDataLoss": world.status.cluster_id});
            world.edit(|spec| spec.rebuild = from_value(request).unwrap());
        }),
    ];
    for (number, (reason, begin)) in workflows.into_iter().enumerate() {
        let mut world = World::running(3);
        begin(&mut world);
        let mut undisturbed = world.clone();
        let looks = undisturbed.settle();
        assert!(
            looks > 0 && undisturbed.told().starts_with(reason),
            "workflow {number}: {}",
            undisturbed.summary()
        );
        for look in 0..looks {
            let before = world.clone();
            for writes in 0..=world.look(ALL).len() + 1 {
                let mut crashed = before.clone();
                crashed.look(writes);
                // The next operator comes at once, or after every time limit has run out.
                (0..(look + writes) % 2 * 130).for_each(|_| crashed.tick());
                crashed.settle();
                assert_eq!(
                    crashed.summary(),
                    undisturbed.summary(),
                    "workflow {number}, look {look}, {writes} writes"
                );
            }
        }
    }
}
