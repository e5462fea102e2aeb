//! Seeded model test of the membership plan under random faults and edits.
//!
//! The model's leader follows the rules of a real one (`kvnode`, `raft/membership/check`). Invariants:
//! - No action removes a live voter while another voter is missing.
//! - No data that might be the last copy is released.
//! - The leader never receives a request that it must reject permanently.
//! - Once the faults stop, the cluster converges to the desired size.

use fastrand::Rng;
use kvfleet_crds::cluster::Formation;

use super::*;
use crate::cluster::plan::fixtures;

/// Each seed injects faults for this many steps, and must then converge within `MAX_RECOVERY_STEPS`.
const FAULT_STEPS: u32 = 80;
const MAX_RECOVERY_STEPS: u32 = 120;
const SEEDS: u64 = 400;
/// A replacement is abandoned after its new member has been down for this many steps.
const REPLACE_TIMEOUT_STEPS: u32 = 4;

/// The volume and process of one pod.
#[derive(Clone, Copy, Debug)]
struct Disk {
    id: u64,
    state: MemberState,
    up: bool,
    behind: bool,
}

/// An entry in the group's membership.
#[derive(Clone, Copy, Debug, PartialEq)]
struct ModelMember {
    id: u64,
    ordinal: usize,
    voter: bool,
}

#[derive(Debug)]
struct Model {
    desired: u32,
    disks: Vec<Disk>,
    members: Vec<ModelMember>,
    /// The replacement in progress: old id, new id, and the number of steps for which the new member has been down.
    replacement: Option<(u64, u64, u32)>,
    last_id: u64,
}

fn ordinal_of(pod: &str) -> usize {
    pod.trim_start_matches('p').parse().unwrap()
}

impl Model {
    fn new(size: u32) -> Self {
        let members: Vec<ModelMember> = (0..size as usize)
            .map(|ordinal| ModelMember {
                id: ordinal as u64 + 1,
                ordinal,
                voter: true,
            })
            .collect();
        let disk = |member: &ModelMember| Disk {
            id: member.id,
            state: MemberState::Member,
            up: true,
            behind: false,
        };
        Model {
            desired: size,
            disks: members.iter().map(disk).collect(),
            members,
            replacement: None,
            last_id: 100,
        }
    }

    fn blank_disk(&mut self) -> Disk {
        self.last_id += 1;
        Disk {
            id: self.last_id,
            state: MemberState::Blank,
            up: true,
            behind: true,
        }
    }

    fn voters(&self) -> impl Iterator<Item = &ModelMember> {
        self.members.iter().filter(|member| member.voter)
    }

    /// Whether the member's volume exists and is undamaged, even if its process is down.
    fn is_intact(&self, member: &ModelMember) -> bool {
        let disk = self.disks.get(member.ordinal);
        disk.is_some_and(|disk| disk.id == member.id && matches!(disk.state, MemberState::Member | MemberState::Blank))
    }

    fn is_live(&self, member: &ModelMember) -> bool {
        self.is_intact(member) && self.disks[member.ordinal].up
    }

    fn is_caught_up(&self, member: &ModelMember) -> bool {
        self.is_live(member) && !self.disks[member.ordinal].behind
    }

    fn has_leader(&self) -> bool {
        self.voters().filter(|voter| self.is_live(voter)).count() * 2 > self.voters().count()
    }

    /// Scales the StatefulSet to cover the desired size and all members of the group, and advances the state of running pods.
    fn sync_pods(&mut self) {
        let required = self.members.iter().map(|member| member.ordinal + 1).max().unwrap_or(0);
        let size = required.max(self.desired as usize);
        self.disks.truncate(size);
        while self.disks.len() < size {
            let disk = self.blank_disk();
            self.disks.push(disk);
        }
        for ordinal in 0..size {
            let disk = self.disks[ordinal];
            let belongs = self.members.iter().any(|member| member.id == disk.id);
            if disk.up && !belongs && disk.state == MemberState::Member {
                // The member learns that it was removed.
                self.disks[ordinal] = self.blank_disk();
            }
            if disk.up && belongs && disk.state == MemberState::Blank {
                // The member receives its first log entries.
                self.disks[ordinal].state = MemberState::Member;
            }
        }
    }

    fn observe(&self) -> (PlanInput, GroupView) {
        let reports: Vec<_> = self.disks.iter().map(|disk| disk.up.then_some((disk.id, disk.state))).collect();
        let member = |member: &ModelMember| GroupMember {
            caught_up: self.is_caught_up(member),
            reachable: self.is_live(member),
            ..fixtures::member(member.ordinal as u32, member.id, member.voter)
        };
        let input = PlanInput {
            desired: self.desired,
            ..fixtures::plan_input(Formation::Formed, &reports)
        };
        let group = GroupView {
            members: self.members.iter().map(member).collect(),
            active_change: self.replacement.map(|(_, id, _)| ActiveChange {
                kind: ChangeKind::Replace,
                id,
                progress: String::new(),
            }),
        };
        (input, group)
    }

    fn inject_fault(&mut self, rng: &mut Rng) {
        let ordinal = rng.usize(..self.disks.len());
        match rng.usize(..12) {
            0..=2 => self.disks[ordinal].up = false,
            3..=5 => self.disks[ordinal].up = true,
            6 => self.disks[ordinal].behind = !self.disks[ordinal].behind,
            7 | 8 => self.damage(ordinal, |model| model.blank_disk()),
            9 => self.damage(ordinal, |model| Disk {
                state: MemberState::Quarantined,
                ..model.disks[ordinal]
            }),
            10 => self.replacement = None,
            _ => self.desired = [1, 3, 5, 7][rng.usize(..4)],
        }
    }

    /// Damages a volume, unless that would destroy the majority, which needs manual recovery. At most one member is quarantined at a time,
    /// and only while all other voters are intact.
    fn damage(&mut self, ordinal: usize, mut new_disk: impl FnMut(&mut Model) -> Disk) {
        let before = self.disks[ordinal];
        self.disks[ordinal] = new_disk(self);
        let intact = self.voters().filter(|voter| self.is_intact(voter)).count();
        let quarantined = self.disks.iter().filter(|disk| disk.state == MemberState::Quarantined).count();
        let others = self.voters().count() - usize::from(quarantined > 0);
        if intact * 2 <= self.voters().count() || quarantined > 1 || (quarantined == 1 && intact < others) {
            self.disks[ordinal] = before;
        }
    }

    /// Advances time: learners catch up, and a replacement completes or times out.
    fn tick(&mut self) {
        for disk in self.disks.iter_mut().filter(|disk| disk.up && disk.state == MemberState::Member) {
            disk.behind = false;
        }
        let Some((old, new, down_steps)) = self.replacement else { return };
        let Some(learner) = self.members.iter().find(|member| member.id == new).copied() else {
            self.replacement = None;
            return;
        };
        if self.is_caught_up(&learner) {
            self.members.retain(|member| member.id != old);
            self.members
                .iter_mut()
                .filter(|member| member.id == new)
                .for_each(|member| member.voter = true);
            self.replacement = None;
        } else if down_steps >= REPLACE_TIMEOUT_STEPS {
            self.replacement = None;
        } else {
            self.replacement = Some((old, new, down_steps + u32::from(!self.is_live(&learner))));
        }
    }

    /// Whether a majority of `voters` is live, counting `assumed_live` as live.
    fn has_quorum(&self, voters: &[ModelMember], assumed_live: Option<u64>) -> bool {
        let live = voters
            .iter()
            .filter(|voter| Some(voter.id) == assumed_live || self.is_live(voter))
            .count();
        live * 2 > voters.len()
    }

    /// Executes an action as the leader would. Returns false if the leader rejects it temporarily.
    ///
    /// # Panics
    /// If the leader would reject it permanently.
    fn execute(&mut self, action: &Action) -> bool {
        let voters_without = |id: u64| self.voters().filter(|voter| voter.id != id).copied().collect::<Vec<_>>();
        match action {
            Action::Wait(_) | Action::Halt(_) => true,
            Action::AddLearner { pod, id } => {
                self.add_learner(pod, *id, None);
                true
            }
            Action::Promote { id, .. } => {
                let learner = *self.members.iter().find(|member| member.id == *id).unwrap();
                assert!(!learner.voter && self.voters().count() < 7);
                assert!(
                    !self.voters().any(|voter| voter.ordinal == learner.ordinal),
                    "two voters of one pod"
                );
                if !self.is_caught_up(&learner) {
                    return false;
                }
                self.members
                    .iter_mut()
                    .filter(|member| member.id == *id)
                    .for_each(|member| member.voter = true);
                true
            }
            Action::Remove { id, .. } => {
                let Some((_, new, _)) = self.replacement else {
                    let remaining = voters_without(*id);
                    let voter = self.voters().any(|voter| voter.id == *id);
                    assert!(!remaining.is_empty(), "removing the last voter");
                    if voter && !self.has_quorum(&remaining, None) {
                        return false;
                    }
                    self.members.retain(|member| member.id != *id);
                    return true;
                };
                assert_eq!(new, *id, "another change is in progress");
                self.members.retain(|member| member.id != *id);
                self.replacement = None;
                true
            }
            Action::Replace { pod, old, new } => {
                let is_voter = self.voters().any(|voter| voter.id == *old);
                assert!(is_voter, "no such voter");
                let mut remaining = voters_without(*old);
                remaining.push(ModelMember {
                    id: *new,
                    ordinal: ordinal_of(pod),
                    voter: true,
                });
                if !self.has_quorum(&remaining, Some(*new)) {
                    return false;
                }
                self.add_learner(pod, *new, Some(*old));
                self.replacement = Some((*old, *new, 0));
                true
            }
            Action::Release { pod } => {
                let ordinal = ordinal_of(pod);
                let current = self.voters().find(|voter| voter.ordinal == ordinal).copied();
                if let Some(current) = current {
                    if self.voters().count() < 3 {
                        return false;
                    }
                    assert!(
                        self.voters().all(|voter| *voter == current || self.is_caught_up(voter)),
                        "releasing a voter while another is not caught up"
                    );
                }
                self.disks[ordinal] = self.blank_disk();
                true
            }
        }
    }

    fn add_learner(&mut self, pod: &str, id: u64, replaces: Option<u64>) {
        let ordinal = ordinal_of(pod);
        let disk = self.disks[ordinal];
        assert!(disk.up && disk.id == id, "no member with this id is running");
        if self.members.iter().any(|member| member.id == id) {
            return;
        }
        assert_eq!(disk.state, MemberState::Blank, "ids are never reused");
        let conflict = self
            .members
            .iter()
            .find(|member| member.ordinal == ordinal && Some(member.id) != replaces);
        assert_eq!(conflict, None, "the name is taken");
        self.members.push(ModelMember { id, ordinal, voter: false });
    }

    /// Asserts that a live voter is removed only while every remaining voter is caught up.
    fn check_safety(&self, action: &Action) {
        let (Action::Remove { id, .. }, None) = (action, self.replacement) else {
            return;
        };
        let Some(member) = self.voters().find(|voter| voter.id == *id) else {
            return;
        };
        if !self.is_live(member) {
            return;
        }
        let stays = |voter: &&ModelMember| voter.ordinal < self.desired as usize;
        assert!(
            self.voters().filter(stays).all(|voter| self.is_caught_up(voter)),
            "a live voter is removed while another is missing"
        );
    }

    fn is_converged(&self) -> bool {
        let mut ordinals: Vec<usize> = self.members.iter().map(|member| member.ordinal).collect();
        ordinals.sort_unstable();
        let is_live_voter = |member: &ModelMember| member.voter && self.is_live(member);
        self.members.iter().all(is_live_voter) && ordinals == (0..self.desired as usize).collect::<Vec<_>>()
    }

    /// Plans and executes one action. Returns false if there is nothing to do.
    fn step(&mut self, rejections: &mut u32) -> bool {
        self.sync_pods();
        if !self.has_leader() {
            self.replacement = None;
            return true;
        }
        let (input, group) = self.observe();
        let Some(change) = next(&input, &group) else { return false };
        self.check_safety(&change.action);
        if !self.execute(&change.action) {
            *rejections += 1;
        }
        self.sync_pods();
        true
    }
}

#[test]
fn membership_is_safe_and_converges_under_random_faults() {
    let (mut actions, mut rejected) = (0, 0);
    for seed in 1..=SEEDS {
        let mut rng = Rng::with_seed(seed);
        let mut model = Model::new([1, 3, 5, 7][rng.usize(..4)]);
        println!("seed {seed}");
        for _ in 0..FAULT_STEPS {
            model.inject_fault(&mut rng);
            if rng.usize(..2) == 0 {
                model.tick();
            }
            actions += u32::from(model.step(&mut rejected));
        }
        for disk in &mut model.disks {
            disk.up = true;
        }
        let (mut late_rejections, mut steps) = (0, 0);
        while model.step(&mut late_rejections) {
            model.tick();
            steps += 1;
            assert!(steps < MAX_RECOVERY_STEPS, "seed {seed} does not converge: {model:#?}");
        }
        assert!(model.is_converged(), "seed {seed}: {model:#?}");
        assert_eq!(
            late_rejections, 0,
            "seed {seed}: the leader rejected a request after the faults stopped"
        );
    }
    // The test proves nothing unless the faults caused work.
    assert!(actions > 10_000, "{actions} actions, {rejected} rejected");
}
