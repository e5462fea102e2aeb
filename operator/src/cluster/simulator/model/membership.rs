//! Checks membership requests against the leader's rules (`kvnode`, `raft/membership/check`), and tests them under frequent member faults.

use super::*;
use crate::cluster::plan::membership::Action;

const SIZES: [i32; 4] = [1, 3, 5, 7];

impl Simulator {
    /// Asserts that the leader would accept the request. The observation is never stale here, so even a temporary rejection is a fault.
    pub(super) fn check_request(&self, action: &Action) {
        let member = |id: u64| self.group.iter().find(|member| member.id == id);
        let others = |id: u64| self.voters().filter(move |voter| voter.id != id);
        let live_others = |id: u64| others(id).filter(|voter| self.is_live(voter)).count();
        let check_learner = |pod: &str, id: u64, replaces: Option<u64>| {
            let ordinal = self.ordinal(pod);
            assert!(
                self.live_disk(ordinal).is_some_and(|disk| disk.id == id && !disk.quarantined),
                "{action}: no such member runs"
            );
            let conflicts = |other: &SimMember| other.ordinal == ordinal && other.id != id && Some(other.id) != replaces;
            assert!(!self.group.iter().any(conflicts), "{action}: the name is taken");
        };

        match (action, self.replacement) {
            (Action::Wait(_) | Action::Halt(_), _) => {}
            (_, Some(active)) => assert!(
                matches!(action, Action::Remove { id, .. } if *id == active.new),
                "{action}: another change is in progress"
            ),
            (Action::AddLearner { pod, id }, None) => check_learner(pod, *id, None),
            (Action::Promote { pod, id }, None) => {
                check_learner(pod, *id, None);
                assert!(
                    member(*id).is_some_and(|learner| !learner.voter && self.is_caught_up(learner)),
                    "{action}: no learner is ready"
                );
                assert!(self.voters().count() < 7, "{action}: too many voters");
            }
            (Action::Remove { id, .. }, None) => assert!(live_others(*id) * 2 > others(*id).count(), "{action}: no quorum remains"),
            (Action::Replace { pod, old, new }, None) => {
                check_learner(pod, *new, Some(*old));
                assert!(member(*old).is_some_and(|old| old.voter), "{action}: no such voter");
                assert!((live_others(*old) + 1) * 2 > self.voters().count(), "{action}: no quorum remains");
            }
            (Action::Release { pod }, None) => {
                if let Some(voter) = self.voters().find(|voter| voter.ordinal == self.ordinal(pod)) {
                    let has_copies = self.voters().count() >= 3 && others(voter.id).all(|other| self.is_caught_up(other));
                    assert!(has_copies, "{action}: another voter is not caught up");
                }
            }
        }
    }

    /// Injects a fault into one member, aborts the replacement, or resizes the shard.
    fn inject_member_fault(&mut self, rng: &mut Rng) {
        let (&ordinal, pod) = rng.choice(&self.pods).unwrap();
        let uid = pod.uid.clone();
        let disks = self.disks.clone();
        match rng.u32(..12) {
            0..=2 => drop(self.down.insert(uid)),
            3..=5 => drop(self.down.remove(&uid)),
            6 => drop(self.disks.entry(ordinal).and_modify(|disk| disk.lag_seconds = rng.u32(..8))),
            7 | 8 => drop(self.wipe(ordinal)),
            9 => drop(self.disks.entry(ordinal).and_modify(|disk| disk.quarantined = true)),
            10 => self.replacement = None,
            _ => self.edit(|spec| spec.replicas = SIZES[rng.usize(..4)]),
        }
        // Undo damage that needs manual recovery: the loss of a majority, or two quarantined voters that wait for each other.
        let intact = self.voters().filter(|voter| self.is_intact(voter)).count();
        let quarantined = self.voters().filter(|voter| self.disks[&voter.ordinal].quarantined).count();
        if intact * 2 <= self.voters().count() || quarantined > 1 {
            self.disks = disks;
        }
    }
}

#[test]
fn membership_is_safe_and_converges_under_random_faults() {
    let formed = SIZES.map(Simulator::running);
    let mut changes = 0;
    let mut replacing = 0;
    let seeds = kvfleet_harness::cases::count(10, 60);
    run_seeds(seeds, |seed| {
        let mut rng = Rng::with_seed(seed);
        let mut sim = formed[rng.usize(..4)].clone();
        sim.join_seconds = rng.u32(1..6);
        for _ in 0..80 {
            sim.inject_member_fault(&mut rng);
            replacing += u64::from(sim.replacement.is_some());
            changes += u64::from(matches!(sim.reconcile(ALL).last(), Some(Step::Change(_))));
        }
        sim.down.clear();
        assert!(sim.converge() < 120, "{}", sim.summary());
        let mut group: Vec<_> = sim
            .group
            .iter()
            .map(|member| (member.ordinal as i32, member.voter && sim.is_live(member)))
            .collect();
        group.sort_unstable();
        assert_eq!(group, Vec::from_iter((0..sim.cluster.spec.replicas).map(|ordinal| (ordinal, true))));
    });
    // The test proves nothing unless the faults caused work.
    assert!(
        changes > 15 * seeds && replacing > seeds,
        "{changes} changes, {replacing} s of replacement"
    );
}
