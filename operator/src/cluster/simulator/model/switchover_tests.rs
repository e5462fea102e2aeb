//! Scenarios for `maintenance.switchover`.

use kvfleet_crds::cluster::{Switchover, SwitchoverPhase};

use super::*;

impl Simulator {
    pub(crate) fn request_switchover(&mut self, to: Option<&str>) {
        let shard = 0;
        let term = self.term;
        let to = to.map(str::to_owned);
        self.edit(|spec| spec.maintenance.switchover = Some(Switchover { shard, term, to }));
    }

    fn edit_switchover(&mut self, edit: impl FnOnce(&mut Switchover)) {
        self.edit(|spec| edit(spec.maintenance.switchover.as_mut().unwrap()));
    }

    fn switchover_text(&self) -> String {
        let status = self.status.shards[0].switchover.as_ref().unwrap();
        format!("{:?}: {}", status.phase, status.message)
    }

    fn leader_and_term(&self) -> (u32, u64) {
        (self.leader.unwrap().ordinal, self.term)
    }
}

#[test]
fn switchover_runs_once_and_restarts_nothing_despite_a_crash_at_any_write() {
    for (to, expected) in [(Some("prod-s0-2"), 2), (None, 1)] {
        for writes in [0, 1, 2, ALL] {
            let mut sim = Simulator::running(3);
            let serial = sim.serial;
            sim.request_switchover(to);
            assert!(matches!(sim.reconcile(writes)[..], [Step::Switchover(_)]));
            sim.converge();
            assert_eq!((sim.leader_and_term(), sim.serial), ((expected, 2), serial));
            assert!(sim.ready_text().starts_with(&format!("Ready: prod-s0-{expected} is the primary")));
            let completed = format!("Completed: the primary of shard 0 changed from prod-s0-0 to prod-s0-{expected}");
            assert_eq!(sim.switchover_text(), completed);
            sim.edit(|spec| spec.maintenance.switchover = None);
            sim.run(1);
            assert_eq!(sim.status.shards[0].switchover, None);
        }
    }
}

#[test]
fn switchover_for_another_term_is_refused() {
    for term in [6, 8] {
        let mut sim = Simulator::running(3);
        sim.term = 7;
        sim.request_switchover(None);
        sim.edit_switchover(|request| request.term = term);
        sim.run(3);
        assert_eq!(sim.leader_and_term(), (0, 7));
        assert!(sim.switchover_text().starts_with("Refused: shard 0 is in term 7"));
        sim.term = 8;
        sim.run(3);
        assert_eq!(sim.leader_and_term(), (0, 8));
    }
}

#[test]
fn switchover_is_refused_with_the_reason() {
    type Obstacle = fn(&mut Simulator);
    let cases: [(Obstacle, &str); 9] = [
        (|sim| sim.edit(|spec| spec.maintenance.paused = true), "the cluster is paused"),
        (|sim| sim.edit_switchover(|request| request.shard = 3), "the cluster has no shard 3"),
        (|sim| sim.request_switchover(Some("nope")), "nope is not a member of shard 0"),
        (
            |sim| sim.edit(|spec| spec.maintenance.fenced_members = vec!["prod-s0-2".to_owned()]),
            "prod-s0-2 is fenced",
        ),
        (|sim| sim.disks.get_mut(&2).unwrap().lag_seconds = 3, "prod-s0-2 is behind"),
        (|sim| sim.pods.get_mut(&2).unwrap().ready = false, "prod-s0-2 is not ready"),
        (|sim| sim.delete_pod("prod-s0-2"), "prod-s0-2 is not ready"),
        (|sim| sim.group[2].voter = false, "prod-s0-2 is not a voter"),
        (|sim| sim.cordoned.extend([2]), "prod-s0-2 is on a cordoned node"),
    ];
    for (obstacle, reason) in cases {
        let mut sim = Simulator::running(3);
        sim.request_switchover(Some("prod-s0-2"));
        obstacle(&mut sim);
        sim.run(1);
        let refused = sim.switchover_text();
        assert!(refused.starts_with(&format!("Refused: {reason}")), "{refused}");

        // The refusal outlasts its reason.
        sim.edit(|spec| {
            spec.maintenance.paused = false;
            spec.maintenance.fenced_members = Vec::new();
        });
        sim.cordoned.clear();
        sim.converge();
        assert_eq!((sim.leader_and_term(), sim.switchover_text()), ((0, 1), refused));
    }
}

#[test]
fn switchover_without_a_target_skips_members_that_cannot_lead() {
    let mut sim = Simulator::running(3);
    sim.cordoned.insert(1);
    sim.request_switchover(None);
    sim.converge();
    assert_eq!(sim.leader_and_term(), (2, 2));

    let mut single = Simulator::running(1);
    single.request_switchover(None);
    single.run(1);
    assert_eq!(single.switchover_text(), "Refused: prod-s0-0 is the only member of shard 0");
}

#[test]
fn failed_switchover_is_reported_and_not_retried() {
    let mut accepted = Simulator::running(3);
    accepted.request_switchover(Some("prod-s0-2"));
    accepted.reconcile(1);

    let mut sim = accepted.clone();
    sim.now += Duration::from_secs(60);
    sim.converge();
    assert_eq!(sim.leader_and_term(), (0, 1));
    assert!(sim.switchover_text().starts_with("Refused: timed out"));

    let mut sim = accepted;
    sim.leader = Some(sim.group[1]);
    sim.term = 2;
    sim.converge();
    assert_eq!(sim.switchover_text(), "Refused: prod-s0-1 won the election for term 2 instead");
}

#[test]
fn switchover_does_not_run_in_a_new_group_with_the_same_term() {
    let mut created = Simulator::from_spec("{storage: {size: 1Gi}, maintenance: {switchover: {term: 1}}}");
    created.converge();
    assert_eq!(created.leader_and_term(), (0, 1));

    let mut sim = Simulator::from_spec("{storage: {size: 1Gi, engine: memory}}");
    sim.converge();
    sim.request_switchover(None);
    sim.converge();
    assert_eq!(sim.leader_and_term(), (1, 2));
    sim.group.clear();
    for ordinal in 0..3 {
        sim.wipe(ordinal);
    }
    sim.term = 1;
    sim.converge();
    assert_eq!(sim.leader_and_term(), (0, 1));
    assert_eq!(sim.status.shards[0].switchover.as_ref().unwrap().phase, SwitchoverPhase::Completed);
}
