//! Simulator tests for changes of the StorageClass and the VolumeAttributesClass.

use super::*;

impl Simulator {
    pub(super) fn set_class(&mut self, class: &str) {
        self.edit(|spec| spec.storage.storage_class_name = Some(class.to_owned()));
    }

    pub(super) fn classes(&self) -> Vec<&str> {
        let specs = self.claims.values().map(|claim| claim.spec.as_ref().unwrap());
        specs.map(|spec| spec.storage_class_name.as_deref().unwrap_or_default()).collect()
    }

    /// A healthy volume is given up only while every other voter keeps a current copy.
    pub(super) fn check_claim_deletion(&self, after: &Simulator) {
        let is_kept = |member: &&SimMember| after.claims[&member.ordinal].metadata.deletion_timestamp.is_none();
        let copies = self.voters().filter(is_kept).filter(|member| self.is_caught_up(member)).count();
        assert!(copies >= 2 && copies + 1 >= self.voters().count(), "only {copies} copies remain");
        assert!(is_kept(&&self.leader.unwrap()), "the primary's claim is deleted");
    }

    /// Checks that the next reconciles delete no claim and no pod, and report `fragment`.
    #[track_caller]
    fn assert_keeps_volumes(&mut self, fragment: &str) {
        let created = self.serial;
        self.run(10);
        assert!(self.claims.values().all(|claim| claim.metadata.deletion_timestamp.is_none()));
        assert_eq!(self.serial, created, "{}", self.summary());
        assert!(self.ready_text().contains(fragment), "{}", self.ready_text());
    }
}

#[test]
fn missing_class_reaches_neither_a_claim_nor_the_template() {
    let mut sim = Simulator::running(3);
    sim.class_problem = Some(ClassProblem::Unusable("no such class".to_owned()));
    sim.set_class("fast");
    sim.edit(grow);
    sim.assert_keeps_volumes("VolumeChangeBlocked: no such class");
    sim.delete_claim(1);
    sim.run(20);
    assert_eq!((sim.classes(), sim.sizes()), (vec![""; 3], vec!["2Gi"; 3]));
    sim.class_problem = None;
    sim.converge();
    assert_eq!(sim.classes(), ["fast"; 3]);
}

#[test]
fn only_member_moves_after_a_scale_up() {
    let mut sim = Simulator::running(1);
    sim.set_class("fast");
    sim.assert_keeps_volumes("set replicas to 3");
    sim.edit(|spec| spec.replicas = 3);
    sim.converge();
    assert_eq!(sim.classes(), ["fast"; 3]);
}

#[test]
fn class_change_waits_for_the_window_and_for_healthy_voters() {
    let mut sim = Simulator::running(5);
    sim.edit(|spec| spec.maintenance.window = from_value(json!({"schedule": "0 2 * * *", "duration": "1h"})).unwrap());
    sim.set_class("fast");
    sim.assert_keeps_volumes("ChangingVolumes: moving prod-s0-4 to the StorageClass fast waits for spec.maintenance.window");
    assert_eq!(sim.status.shards[0].volume_change.as_ref().unwrap().remaining.len(), 5);
    sim.now += Duration::from_secs(2 * 3_600);
    sim.down.insert(sim.pods[&1].uid.clone());
    sim.assert_keeps_volumes("prod-s0-1 is missing");
    sim.down.clear();
    sim.edit(|spec| spec.maintenance.fenced_members = vec!["prod-s0-1".to_owned()]);
    sim.assert_keeps_volumes("MemberFenced");
    sim.edit(|spec| spec.maintenance.fenced_members.clear());
    sim.converge();
    assert_eq!(sim.classes(), ["fast"; 5]);
}

#[test]
fn claims_of_another_class_stay_unless_the_class_is_edited() {
    let mut sim = Simulator::from_spec("{storage: {size: 1Gi, storageClassName: fast}}");
    sim.converge();
    for claim in sim.claims.values_mut() {
        claim.spec.as_mut().unwrap().storage_class_name = Some("restored".to_owned());
    }
    sim.assert_keeps_volumes("Ready");
    sim.edit(grow);
    sim.assert_keeps_volumes("Ready");
    sim.edit(|spec| spec.storage.volume_attributes_class_name = Some("gold".to_owned()));
    sim.assert_keeps_volumes("Ready");
    let is_gold = |claim: &PersistentVolumeClaim| claim.spec.as_ref().unwrap().volume_attributes_class_name.as_deref() == Some("gold");
    assert!(sim.claims.values().all(is_gold));
    sim.edit(|spec| spec.storage.storage_class_name = None);
    sim.assert_keeps_volumes("Ready");
}

#[test]
fn class_that_admission_rewrites_stops_the_change() {
    let mut sim = Simulator::running(3);
    sim.set_class("fast");
    sim.run(2);
    let set = sim.set.as_mut().unwrap();
    set.info.created = Some(sim.now);
    let claim = set.claim.as_mut().unwrap();
    claim.metadata.creation_timestamp = Some(Time(sim.now + Duration::from_secs(5)));
    claim.spec.as_mut().unwrap().storage_class_name = Some("forced".to_owned());
    sim.converge();
    sim.assert_keeps_volumes("admission policy");
    assert_eq!(sim.classes(), ["", "", "forced"]);
}

#[test]
fn member_gets_a_new_template_and_class_at_once() {
    let mut sim = Simulator::running(3);
    sim.set_class("fast");
    sim.set_tag("2");
    for _ in 0..60 {
        sim.run(1);
        for (ordinal, pod) in &sim.pods {
            let has_class = sim.claims[ordinal].spec.as_ref().unwrap().storage_class_name.is_some();
            assert_eq!(pod.image.as_ref().unwrap().ends_with(":2"), has_class);
        }
    }
    assert_eq!(sim.tags(), ["2"; 3]);
}
