use std::sync::Arc;

use kvfleet_api::admin::{MemberReport, MemberState, Role};
use kvfleet_crds::conditions::{Reason, find};

use super::*;
use crate::cluster::{
    fixtures::{config, observed, pod, report},
    observe::{Member, SeenPod, Unheard, members::is_raising, obstacles::Obstacle},
    outcome::GRACE,
    plan::{
        membership::{Act, Cause, Change},
        restart::{self, Restart},
    },
    validate::validate,
};
use crate::error::Error;

/// One look at a cluster: what was seen, and what came of the steps.
struct Look {
    observed: Observed,
    outcome: Outcome,
}

fn now() -> Time {
    Time("2026-01-01T00:00:00Z".parse().unwrap())
}

/// A cluster that is as it should be.
fn healthy() -> Look {
    let mut observed = observed("{storage: {size: 1Gi}}");
    for (ordinal, member) in (0..).zip(&mut observed.members) {
        member.seen = Some(pod("h"));
        member.report = Some(report(ordinal, if ordinal == 0 { Role::Primary } else { Role::Follower }));
    }
    observed.status.shards = vec![ShardStatus {
        bootstrap_id: Some("1".to_owned()),
        ..ShardStatus::of(0, Formation::Formed)
    }];
    let outcome = Outcome {
        validated: Some(validate(&observed, &config()).unwrap()),
        step: Some(Step::Converged),
        unavailable_for: Duration::MAX,
        ..Outcome::default()
    };
    Look { observed, outcome }
}

/// The same, and status has said so.
fn well() -> Look {
    let mut look = healthy();
    look.observed.status = look.status();
    look
}

impl Look {
    fn status(&self) -> KvClusterStatus {
        compose(&self.observed, &self.outcome, true, &now())
    }

    /// Available, Progressing, Degraded and Ready, each as `True Reason`.
    fn told(&self) -> Vec<String> {
        let conditions = self.status().conditions.into_iter().take(4);
        conditions
            .map(|condition| format!("{} {}", condition.status, condition.reason))
            .collect()
    }

    #[track_caller]
    fn tells(&self, conditions: &str) {
        assert_eq!(self.told().join(", "), conditions);
    }

    fn message(&self, type_: ConditionType) -> String {
        find(&self.status().conditions, type_).unwrap().message.clone()
    }

    fn rolling_out(&self) -> String {
        assert_eq!(self.told()[1], "True RollingOut");
        self.message(ConditionType::PROGRESSING)
    }

    fn pods(&mut self) -> impl Iterator<Item = &mut SeenPod> {
        self.observed.members.iter_mut().filter_map(|member| member.seen.as_mut())
    }

    fn reports(&mut self) -> impl Iterator<Item = &mut MemberReport> {
        self.observed.members.iter_mut().filter_map(|member| member.report.as_mut())
    }

    fn report(&mut self, ordinal: usize) -> &mut MemberReport {
        self.observed.members[ordinal].report.as_mut().unwrap()
    }

    /// The member was asked and does not answer.
    fn silence(&mut self, ordinal: usize) {
        let member = &mut self.observed.members[ordinal];
        member.report = None;
        member.unheard = Some(Unheard::Silent("no answer within 1500 ms".to_owned()));
    }

    /// There is no such pod.
    fn lose(&mut self, ordinal: usize) {
        self.observed.members[ordinal] = Member::empty(format!("prod-s0-{ordinal}"));
    }
}

fn refused_by_quota() -> Error {
    let status = serde_json::json!({"status": "Failure", "code": 403, "reason": "Forbidden",
        "message": "services \"prod\" is forbidden: exceeded quota: q"});
    let status: kube::core::Status = serde_json::from_value(status).unwrap();
    Error::kubernetes("apply Service storage/prod")(kube::Error::Api(Box::new(status)))
}

fn change(cause: Cause, act: Act) -> Option<Step> {
    Some(Step::Change(Change { cause, act }))
}

#[test]
fn a_healthy_cluster_is_ready() {
    let look = healthy();
    look.tells("True QuorumAvailable, False Converged, False Healthy, True Ready");
    let status = look.status();
    let shard = &status.shards[0];
    assert_eq!((shard.primary.as_deref(), shard.term), (Some("prod-s0-0"), Some(4)));
    assert_eq!(
        (status.replicas, status.ready_replicas, status.tenants),
        (Some(3), Some(3), Some(2))
    );
    assert_eq!(status.version.as_deref(), Some("1.0.0"));
    // 25 MiB is 2 whole steps of 1% of 1 GiB.
    assert_eq!(shard.members[0].storage_used.as_ref().map(|used| used.as_str()), Some("20Mi"));
}

#[test]
fn one_lost_member_degrades_and_two_end_the_quorum() {
    let mut look = healthy();
    look.lose(2);
    look.tells("True QuorumAvailable, False Converged, True MemberMissing, False MemberMissing");
    look.observed.members[1].seen.as_mut().unwrap().ready = false;
    look.tells("False QuorumLost, False Converged, True MemberMissing, False QuorumLost");
    for report in look.reports() {
        (report.role, report.leader) = (Some(Role::Follower), None);
    }
    assert_eq!(look.status().shards[0].primary, None);
    assert_eq!(look.told()[0], "False QuorumLost");
}

#[test]
fn a_quorum_that_stays_lost_stalls() {
    let mut look = healthy();
    look.lose(1);
    look.lose(2);
    look.observed.status = look.status();
    assert!(find(&look.observed.status.conditions, ConditionType::RECONCILING).is_some());
    let later = compose(&look.observed, &look.outcome, true, &Time(now().0 + Duration::from_secs(600)));
    let stalled = find(&later.conditions, ConditionType::STALLED).unwrap();
    assert_eq!(stalled.reason, "QuorumLost");
    assert!(stalled.message.contains("prod-s0-1, prod-s0-2 are missing") && stalled.message.contains("spec.rebuild"));
}

#[test]
fn damaged_data_and_a_wrong_clock_are_named() {
    let mut look = healthy();
    look.outcome.skewed = vec!["prod-s0-1".to_owned()];
    look.tells("True QuorumAvailable, False Converged, True ClockSkew, False ClockSkew");
    let damaged = look.report(2);
    (damaged.state, damaged.role, damaged.ready) = (MemberState::Quarantined, None, false);
    look.tells("True QuorumAvailable, False Converged, True Quarantined, False Quarantined");
    assert!(look.message(ConditionType::READY).starts_with("the data of prod-s0-2 is damaged"));
}

#[test]
fn a_group_that_is_not_formed_is_not_available() {
    let mut look = healthy();
    look.observed.status.shards.clear();
    look.outcome.step = Some(Step::Wait("waiting to hear from prod-s0-1".to_owned()));
    look.tells("False NotFormed, True Forming, False Healthy, False Forming");
    assert_eq!(look.message(ConditionType::PROGRESSING), "waiting to hear from prod-s0-1");
    look.outcome.step = Some(Step::MarkFormed);
    look.tells("True QuorumAvailable, False Converged, False Healthy, True Ready");
}

#[test]
fn a_new_group_has_lost_nothing_before_its_first_probes() {
    let mut look = healthy();
    look.observed.status.shards.clear();
    look.observed.status = look.status();
    look.pods().for_each(|pod| pod.ready = false);
    (look.outcome.step, look.outcome.is_just_formed) = (Some(Step::MarkFormed), true);
    look.tells("False NotFormed, True Forming, False Healthy, False Forming");
    look.outcome.is_just_formed = false;
    assert_eq!(look.told()[0], "False QuorumLost");
}

#[test]
fn settings_under_way_are_progress_and_not_ready() {
    let mut look = healthy();
    look.outcome.settings = Some(Error::Waits("not on prod-s0-2 yet".to_owned()));
    look.tells("True QuorumAvailable, True RollingOut, False Healthy, False RollingOut");
}

/// The member that restarts is not missed; another one that goes meanwhile is.
#[test]
fn a_rolling_restart_is_progress_and_no_loss() {
    let mut look = healthy();
    look.outcome.step = Some(Step::Restart(Restart {
        act: restart::Act::Wait("prod-s0-2 restarts".to_owned()),
        others: vec!["prod-s0-0".to_owned()],
    }));
    look.observed.restarting = Some("prod-s0-2".to_owned());
    look.observed.members[2] = Member::empty("prod-s0-2".to_owned());
    look.tells("True QuorumAvailable, True RollingOut, False Healthy, False RollingOut");
    assert_eq!(look.rolling_out(), "prod-s0-2 restarts; still to be restarted: prod-s0-0");
    look.observed.restarting = None;
    assert_eq!(look.told()[2], "True MemberMissing");
}

#[test]
fn the_image_that_came_up_is_recorded() {
    let mut look = healthy();
    let image = |look: &Look| look.status().shards[0].image.clone();
    assert_eq!(image(&look), None);
    look.pods().for_each(|pod| pod.image = Some("example.org/kvnode:1".to_owned()));
    assert_eq!(image(&look).as_deref(), Some("example.org/kvnode:1"));
    look.observed.status = look.status();
    for pod in look.pods() {
        (pod.ready, pod.image) = (false, Some("example.org/kvnode:nope".to_owned()));
    }
    assert_eq!(image(&look).as_deref(), Some("example.org/kvnode:1"));
}

/// The leader's words are told where people look, for a refusal that time does not alter.
#[test]
fn a_change_that_the_leader_refuses_is_told_with_its_words() {
    let mut look = healthy();
    let pod = "prod-s0-1".to_owned();
    look.outcome.step = change(Cause::Scaling, Act::Remove { pod, id: 12 });
    look.outcome.trouble = Some(Error::Halted {
        reason: Reason::CHANGE_REFUSED,
        message: "taking prod-s0-1 out of the group: it is the only voter".to_owned(),
    });
    look.tells("True QuorumAvailable, True Scaling, True ChangeRefused, False ChangeRefused");
    for type_ in [ConditionType::PROGRESSING, ConditionType::DEGRADED] {
        assert!(look.message(type_).contains("it is the only voter"), "{type_}");
    }
}

#[test]
fn a_member_that_comes_or_goes_is_not_missed_and_one_that_was_lost_is() {
    let mut look = healthy();
    // prod-s0-2 is on its way in: two vote, and both are ready.
    look.reports().for_each(|report| report.members.truncate(2));
    let newcomer = look.report(2);
    (newcomer.role, newcomer.ready) = (Some(Role::Learner), false);
    look.outcome.step = change(Cause::Scaling, Act::Wait("prod-s0-2 is a learner and catches up".to_owned()));
    look.tells("True QuorumAvailable, True Scaling, False Healthy, False Scaling");
    assert_eq!(look.message(ConditionType::PROGRESSING), "prod-s0-2 is a learner and catches up");
    assert!(look.message(ConditionType::AVAILABLE).contains("2 of 2 members are ready"));
    assert!(!look.status().shards[0].members[2].voter);

    // prod-s0-2 voted and is another member now.
    let mut look = healthy();
    let other = look.report(2);
    (other.id, other.role, other.ready) = (9, None, false);
    look.outcome.step = change(Cause::Replacing, Act::Wait("prod-s0-2 catches up".to_owned()));
    look.tells("True QuorumAvailable, True ReplacingMember, True MemberMissing, False MemberMissing");
    assert!(look.message(ConditionType::AVAILABLE).contains("2 of 3 members are ready"));
}

#[test]
fn who_voted_is_not_forgotten_while_no_member_leads() {
    let mut look = well();
    for (id, report) in (50..).zip(look.reports()) {
        (report.id, report.state, report.role) = (id, MemberState::Blank, None);
        report.members.clear();
    }
    for _ in 0..2 {
        look.observed.status = look.status();
        let members = look.observed.status.shards[0].members.iter();
        let ids: Vec<&str> = members.map(|member| member.id.as_deref().unwrap()).collect();
        assert_eq!(ids, ["1", "2", "3"]);
    }
}

#[test]
fn a_pause_is_told_and_hides_no_spec_that_is_not_carried_out() {
    let paused = || {
        let mut look = healthy();
        Arc::make_mut(&mut look.observed.cluster).spec.maintenance.paused = true;
        look
    };
    let behind = "True QuorumAvailable, False Paused, False Healthy, False Paused";
    paused().tells("True QuorumAvailable, False Paused, False Healthy, True Ready");

    let mut look = paused();
    look.outcome.step = Some(Step::Restart(Restart {
        act: restart::Act::Evict("prod-s0-1".to_owned()),
        others: Vec::new(),
    }));
    look.tells(behind);

    let mut look = paused();
    look.outcome.differs = vec!["Service prod".to_owned()];
    look.tells(behind);
    let ready = look.message(ConditionType::READY);
    assert!(ready.ends_with("; these wait until the pause ends: Service prod"), "{ready}");

    let mut look = paused();
    look.outcome.settings = Some(Error::Waits("the members have the settings of an earlier spec".to_owned()));
    look.tells(behind);

    let mut look = paused();
    look.outcome.step = change(Cause::Scaling, Act::Wait("waiting to hear that prod-s0-3 is blank".to_owned()));
    look.tells(behind);
}

#[test]
fn what_is_not_applied_is_told_whatever_the_trouble_and_what_a_person_must_mend_at_once() {
    let mut look = healthy();
    let text = || "x".to_owned();
    let member = || {
        let problem = kvfleet_api::Problem::new(kvfleet_api::Code::Conflict, "x", "t");
        Error::member("form the group")(kvfleet_client::admin::Error::Refused(Box::new(problem)))
    };
    for (trouble, expected) in [
        (
            Error::NotOwned {
                kind: text(),
                name: text(),
            },
            "True ObjectNotOwned",
        ),
        (
            Error::SecretLost {
                name: text(),
                problem: text(),
                remedy: "x",
            },
            "True SecretLost",
        ),
        (
            Error::Halted {
                reason: Reason::FORMATION_LOST,
                message: text(),
            },
            "True FormationLost",
        ),
        (
            Error::InvalidSpec {
                field: "x",
                problem: text(),
            },
            "True InvalidSpec",
        ),
        (Error::Waits(text()), "False Healthy"),
        (
            Error::BeingCollected {
                kind: text(),
                name: text(),
                owner: text(),
            },
            "False Healthy",
        ),
        (refused_by_quota(), "False Healthy"),
        (member(), "False Healthy"),
    ] {
        look.outcome.trouble = Some(trouble);
        let told = look.told();
        assert_eq!((told[2].as_str(), told[1].as_str()), (expected, "True Applying"));
        assert!(told[3].starts_with("False"), "{expected}: {}", told[3]);
    }
    // Not even for a moment where the generation is new: nothing of it has been applied.
    look.observed = well().observed;
    Arc::make_mut(&mut look.observed.cluster).metadata.generation = Some(2);
    look.outcome.trouble = Some(refused_by_quota());
    assert_eq!(look.told()[3], "False Applying");
    let ready = look.message(ConditionType::READY);
    assert!(
        ready.contains("apply Service storage/prod") && ready.contains("exceeded quota"),
        "{ready}"
    );
    assert_ne!(look.message(ConditionType::DEGRADED), "nothing is wrong");
}

#[test]
fn the_same_trouble_for_half_a_minute_degrades_and_a_step_that_takes_its_time_does_not() {
    let mut look = well();
    look.outcome.troubled_for = Duration::from_secs(30);
    for (trouble, expected) in [
        (refused_by_quota(), "True ApplyFailed"),
        (Error::Waits("a learner catches up".to_owned()), "False Healthy"),
    ] {
        look.outcome.trouble = Some(trouble);
        assert_eq!(look.told()[2], expected);
    }
    look.outcome.trouble = None;
    look.outcome.settings = Some(refused_by_quota());
    assert_eq!(look.told()[2], "True ApplyFailed");
}

#[test]
fn one_refused_request_is_no_news_where_all_of_this_generation_was_applied() {
    let mut look = well();
    look.outcome.trouble = Some(refused_by_quota());
    look.outcome.troubled_for = Duration::from_secs(1);
    assert_eq!(look.told()[3], "True Ready");
    look.outcome.troubled_for = GRACE;
    assert_eq!(look.told()[3], "False Applying");
    // Nor is a settings call that the leader did not answer.
    look.outcome.settings = look.outcome.trouble.take();
    look.outcome.troubled_for = Duration::from_secs(1);
    assert_eq!(look.told()[3], "True Ready");
}

#[test]
fn one_late_answer_is_no_loss_the_leaders_or_anothers() {
    for late in [0, 2] {
        let mut look = well();
        look.silence(late);
        look.observed.members[late].lately = true;
        assert_eq!(look.status(), look.observed.status, "{late}");
        assert_eq!(primary(&look.observed).unwrap().0.pod, "prod-s0-0", "the others name it");
        // It has been silent for longer, and its pod says the same.
        let member = &mut look.observed.members[late];
        (member.lately, member.seen.as_mut().unwrap().ready) = (false, false);
        assert_eq!(look.told()[2], "True MemberMissing", "{late}");
    }
}

#[test]
fn an_election_ends_no_availability_for_some_seconds() {
    let mut look = well();
    for report in look.reports() {
        (report.role, report.leader, report.ready) = (Some(Role::Follower), None, false);
    }
    look.outcome.unavailable_for = Duration::from_secs(1);
    // Two looks: the second one sees what the first one wrote.
    for _ in 0..2 {
        look.tells("True QuorumAvailable, False Converged, False Healthy, True Ready");
        look.observed.status = look.status();
        assert_eq!(look.observed.status.shards[0].primary.as_deref(), Some("prod-s0-0"));
    }
    look.outcome.unavailable_for = GRACE;
    look.tells("False QuorumLost, False Converged, True MemberMissing, False QuorumLost");
    assert_eq!(look.status().shards[0].primary, None);

    // Who is not there, and who has lost its data, is missing at once, election or not.
    look.outcome.unavailable_for = Duration::from_secs(1);
    look.report(1).state = MemberState::Blank;
    look.lose(2);
    assert_eq!(look.told()[2], "True MemberMissing");
    let missing = look.message(ConditionType::DEGRADED);
    assert!(missing.starts_with("prod-s0-1, prod-s0-2 are"), "{missing}");
    // And who was missing before is not forgotten for an election.
    look.observed.status = look.status();
    look.observed.members[2] = look.observed.members[0].clone();
    assert_eq!(look.told()[2], "True MemberMissing");
}

#[test]
fn what_could_not_be_asked_is_unknown_and_nothing_that_was_known_is_taken_back() {
    let mut look = well();
    for member in &mut look.observed.members {
        member.report = None;
        member.unheard = Some(Unheard::NotAsked("cannot read Secret storage/prod-operator-tls".to_owned()));
    }
    let unknown = "Unknown MembersUnreachable";
    let all_unknown = format!("{unknown}, False Converged, {unknown}, {unknown}");
    look.tells(&all_unknown);
    let before = &look.observed.status.shards;
    assert_eq!(look.status().shards, *before, "primary and members are what they were");
    assert!(look.message(ConditionType::AVAILABLE).contains("at the Secret prod-operator-tls"));
    // Of a new generation it is not known how far it is.
    Arc::make_mut(&mut look.observed.cluster).metadata.generation = Some(2);
    assert_eq!(look.told()[1], unknown);

    // Asked without an answer, as behind a NetworkPolicy: Kubernetes calls them ready, which they are only with a quorum.
    let mut look = well();
    (0..3).for_each(|ordinal| look.silence(ordinal));
    look.tells(&all_unknown);
    look.pods().for_each(|pod| pod.ready = false);
    assert_eq!(look.told()[0], "False QuorumLost");
    // Without pods there is no quorum, whichever member can be asked.
    look.observed.members.iter_mut().for_each(|member| member.seen = None);
    assert_eq!(look.told()[0], "False QuorumLost");
}

#[test]
fn one_member_out_of_reach_is_not_called_missing() {
    let mut look = well();
    look.silence(1);
    look.tells("True QuorumAvailable, False Converged, True MembersUnreachable, False MembersUnreachable");
}

#[test]
fn without_a_leader_nothing_is_called_converged_that_was_not() {
    let mut look = healthy();
    for report in look.reports() {
        (report.role, report.leader, report.ready) = (Some(Role::Follower), None, false);
    }
    assert_eq!(look.told()[1], "True Applying");
}

#[test]
fn what_keeps_pods_from_running_is_said_in_words() {
    let mut look = healthy();
    look.observed.status.shards.clear();
    look.outcome.step = Some(Step::Wait("waiting to hear from prod-s0-1".to_owned()));
    let obstacle = |pod: &str| Obstacle {
        pod: pod.to_owned(),
        why: "no such image".to_owned(),
    };
    look.outcome.obstacles = vec![obstacle("prod-s0-0"), obstacle("prod-s0-1")];
    assert_eq!(look.told()[2], "True PodBlocked");
    assert_eq!(look.message(ConditionType::DEGRADED), "prod-s0-0, prod-s0-1: no such image");
    // Of a group that runs, the member is missing and this is why.
    look.observed = healthy().observed;
    look.lose(1);
    look.outcome.step = Some(Step::Converged);
    assert_eq!(look.told()[2], "True MemberMissing");
    assert!(look.message(ConditionType::DEGRADED).contains("no such image"));
}

#[test]
fn a_figure_of_use_stands_still_until_it_is_due() {
    let mut look = well();
    look.report(0).storage_used = 500 << 20;
    let used = |due| {
        let status = compose(&look.observed, &look.outcome, due, &now());
        status.shards[0].members[0].storage_used.as_ref().unwrap().as_str().to_owned()
    };
    assert_eq!(used(false), "20Mi");
    assert_eq!(used(true), "491Mi");
}

/// Segments and files of the engine come and go with nothing written.
#[test]
fn a_volume_is_told_again_when_a_person_would_want_to_know() {
    let mut look = healthy();
    let mut told = |percent: u64| {
        // 1% more than half of the step that it is rounded down to.
        look.report(0).storage_used = (1 << 30) / 1000 * (percent * 10 + 5);
        look.observed.status = look.status();
        let member = &look.observed.status.shards[0].members[0];
        let used = member.storage_used.as_ref().unwrap().bytes().unwrap();
        used.div_ceil((1 << 30) / 100)
    };
    let seen: Vec<u64> = [10, 12, 14, 11, 8, 15, 79, 81, 82, 81, 80, 60].into_iter().map(&mut told).collect();
    assert_eq!(seen, [10, 10, 10, 10, 10, 15, 79, 81, 82, 82, 80, 60]);
}

#[test]
fn a_blank_member_has_no_figure_of_use() {
    let mut look = healthy();
    look.report(0).state = MemberState::Blank;
    let members = &look.status().shards[0].members;
    assert_eq!(members[0].storage_used, None);
    assert!(members[1].storage_used.is_some());
}

/// A level that rises while a group forms is told once, when it has risen.
#[test]
fn a_level_is_told_when_it_has_risen_or_is_held() {
    let mut look = healthy();
    let mut told = |levels: [(Option<u32>, u32); 3], held_by: &[&str]| {
        for (report, (level, highest)) in look.reports().zip(levels) {
            (report.level, report.supported_levels.highest) = (level, highest);
            report.level_held_by = held_by.iter().map(|by| (*by).to_owned()).collect();
        }
        look.observed.status = look.status();
        let shard = &look.observed.status.shards[0];
        (shard.level, shard.supported_level, is_raising(&look.observed))
    };
    let all = |level| [(Some(level), 2), (Some(level), 2), (Some(level), 2)];
    assert_eq!(told(all(1), &[]), (None, None, true), "it is about to rise");
    assert_eq!(told(all(2), &[]), (Some(2), None, false));
    let newer = [(Some(2), 3), (Some(2), 3), (Some(2), 3)];
    assert_eq!(told(newer, &["the settings hold it"]), (Some(2), Some(3), false));
    assert_eq!(told(newer, &[]), (Some(2), Some(3), true), "another leader has not looked yet");
    let mixed = [(Some(2), 3), (Some(2), 2), (Some(2), 3)];
    assert_eq!(told(mixed, &["prod-s0-1 knows up to level 2"]), (Some(2), Some(2), false));
    let risen = [(Some(3), 3), (Some(3), 3), (Some(2), 3)];
    assert_eq!(told(risen, &[]), (Some(3), None, false));
}

#[test]
fn of_two_that_claim_to_lead_the_newer_term_does() {
    let mut look = healthy();
    look.report(0).term = 3;
    look.report(1).role = Some(Role::Primary);
    let (leader, term) = primary(&look.observed).unwrap();
    assert_eq!((leader.pod.as_str(), term), ("prod-s0-1", 4));
}
