//! Tests of the status that a reconcile composes.

use std::sync::Arc;

use kvfleet_api::admin::{MemberReport, MemberState, Role};
use kvfleet_crds::cluster::{CertificateStatus, CertificateUsage, TlsStatus};

use super::*;
use crate::cluster::{
    fixtures::{config, observed, pod, report},
    observe::{Member, PodInfo, PollError, blockers::PodBlocker, members::is_level_raise_pending, pod_state::PodState},
    outcome::STATUS_GRACE_PERIOD,
    plan::{
        membership::{Action, ChangeCause, MemberChange},
        restart::{self, Restart},
    },
    validate::validate,
};
use crate::error::Error;

/// The observed state and the outcome of one reconcile.
struct Case {
    observed: Observed,
    outcome: Outcome,
}

fn now() -> Time {
    Time("2026-01-01T00:00:00Z".parse().unwrap())
}

fn healthy() -> Case {
    let mut observed = observed("{storage: {size: 1Gi}}");
    for (ordinal, member) in (0..).zip(&mut observed.members) {
        member.pod_info = Some(pod("h"));
        member.report = Some(report(ordinal, if ordinal == 0 { Role::Primary } else { Role::Follower }));
    }
    observed.status.shards = vec![ShardStatus {
        bootstrap_id: Some("1".to_owned()),
        ..ShardStatus::new(0, Formation::Formed)
    }];
    let outcome = Outcome {
        validated: Some(validate(&observed, &config()).unwrap()),
        step: Some(Step::Converged),
        unavailable_for: Duration::MAX,
        ..Outcome::default()
    };
    Case { observed, outcome }
}

/// A healthy cluster whose status has already been written.
fn recorded() -> Case {
    let mut case = healthy();
    case.observed.status = case.status();
    case
}

impl Case {
    fn status(&self) -> KvClusterStatus {
        compose(&self.observed, &self.outcome, true, &now())
    }

    /// Returns Available, Progressing, Degraded and Ready, each as `True Reason`.
    fn conditions(&self) -> Vec<String> {
        let conditions = self.status().conditions.into_iter().take(4);
        conditions
            .map(|condition| format!("{} {}", condition.status, condition.reason))
            .collect()
    }

    #[track_caller]
    fn assert_is(&self, conditions: &str) {
        assert_eq!(self.conditions().join(", "), conditions);
    }

    fn message(&self, type_: ConditionType) -> String {
        find(&self.status().conditions, type_).unwrap().message.clone()
    }

    fn rolling_out(&self) -> String {
        assert_eq!(self.conditions()[1], "True RollingOut");
        self.message(ConditionType::PROGRESSING)
    }

    fn pods(&mut self) -> impl Iterator<Item = &mut PodInfo> {
        self.observed.members.iter_mut().filter_map(|member| member.pod_info.as_mut())
    }

    fn reports(&mut self) -> impl Iterator<Item = &mut MemberReport> {
        self.observed.members.iter_mut().filter_map(|member| member.report.as_mut())
    }

    fn report(&mut self, ordinal: usize) -> &mut MemberReport {
        self.observed.members[ordinal].report.as_mut().unwrap()
    }

    /// Makes the poll of a member time out.
    fn time_out(&mut self, ordinal: usize) {
        let member = &mut self.observed.members[ordinal];
        member.report = None;
        member.poll_error = Some(PollError::NoResponse("no response within 1500 ms".to_owned()));
    }

    /// Removes the member's pod.
    fn lose(&mut self, ordinal: usize) {
        self.observed.members[ordinal] = Member::empty(format!("prod-s0-{ordinal}"));
    }
}

fn quota_error() -> Error {
    let status = serde_json::json!({"status": "Failure", "code": 403, "reason": "Forbidden",
        "message": "services \"prod\" is forbidden: exceeded quota: q"});
    let status: kube::core::Status = serde_json::from_value(status).unwrap();
    Error::kubernetes("apply Service storage/prod")(kube::Error::Api(Box::new(status)))
}

fn change(cause: ChangeCause, action: Action) -> Option<Step> {
    Some(Step::Change(MemberChange { cause, action }))
}

#[test]
fn healthy_cluster_is_ready() {
    let case = healthy();
    case.assert_is("True QuorumAvailable, False Converged, False Healthy, True Ready");
    let status = case.status();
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
fn one_lost_member_degrades_and_two_lose_the_quorum() {
    let mut case = healthy();
    case.lose(2);
    case.assert_is("True QuorumAvailable, False Converged, True MemberMissing, False MemberMissing");
    case.observed.members[1].pod_info.as_mut().unwrap().ready = false;
    case.assert_is("False QuorumLost, False Converged, True MemberMissing, False QuorumLost");
    for report in case.reports() {
        report.role = Some(Role::Follower);
        report.leader = None;
    }
    assert_eq!(case.status().shards[0].primary, None);
    assert_eq!(case.conditions()[0], "False QuorumLost");
}

#[test]
fn lasting_quorum_loss_sets_stalled() {
    let mut case = healthy();
    case.lose(1);
    case.lose(2);
    case.observed.status = case.status();
    assert!(find(&case.observed.status.conditions, ConditionType::RECONCILING).is_some());
    let later = compose(&case.observed, &case.outcome, true, &Time(now().0 + Duration::from_secs(600)));
    let stalled = find(&later.conditions, ConditionType::STALLED).unwrap();
    assert_eq!(stalled.reason, "QuorumLost");
    assert!(stalled.message.contains("prod-s0-1, prod-s0-2 are missing"));
}

#[test]
fn rebuild_is_not_advised_for_pods_that_cannot_start() {
    for (reason, advice) in [("ErrImagePull", "fix the image"), ("CrashLoopBackOff", "keep every volume claim")] {
        let mut case = recorded();
        let waiting = serde_json::json!({"status": {"containerStatuses": [{"state": {"waiting": {"reason": reason}}}]}});
        let state = PodState::of(&serde_json::from_value(waiting).unwrap());
        case.pods().for_each(|pod| {
            pod.ready = false;
            pod.state = state.clone();
        });
        (0..3).for_each(|ordinal| case.time_out(ordinal));

        let message = case.message(ConditionType::AVAILABLE);
        assert!(message.contains(advice) && !message.contains("rebuild"), "{message}");
    }
}

#[test]
fn rebuild_is_advised_once_a_majority_of_the_volumes_is_gone() {
    let mut case = recorded();
    case.lose(1);
    case.lose(2);
    let mut message_without = |claim_of: &str| {
        case.observed.infra.claim_missing.push(claim_of.to_owned());
        case.message(ConditionType::READY)
    };

    assert!(!message_without("prod-s0-1").contains("rebuild"));
    let message = message_without("prod-s0-2");
    assert!(message.contains("prod-s0-2: its volume claim does not exist"), "{message}");
    assert!(message.contains("use spec.rebuild with prod-s0-0,"), "{message}");

    case.lose(0);
    case.observed.infra.claim_missing.push("prod-s0-0".to_owned());
    let message = case.message(ConditionType::READY);
    assert!(message.contains("restore a backup") && !message.contains("rebuild"), "{message}");
}

#[test]
fn no_primary_is_named_without_a_quorum() {
    // The survivor is the old primary, or a follower that still names it.
    for lost in [[1, 2], [0, 1]] {
        let mut case = recorded();
        lost.into_iter().for_each(|ordinal| case.lose(ordinal));

        let shard = case.status().shards.remove(0);
        assert_eq!(shard.primary, None);
        assert!(shard.members.iter().all(|member| member.role != Some(MemberRole::Primary)));
        assert!(case.message(ConditionType::AVAILABLE).starts_with("there is no primary"));
    }
}

/// A Ready cluster that requires TLS, with a certificate that warns from now on and expires in a minute.
fn with_expiring(usage: CertificateUsage) -> Case {
    let mut case = recorded();
    Arc::make_mut(&mut case.observed.cluster).spec.tls.secret_name = Some("mine".to_owned());
    case.observed.now = now().0;
    case.observed.status.tls = Some(TlsStatus {
        mode: TlsMode::Required,
        ..TlsStatus::default()
    });
    case.observed.status.certificates = vec![CertificateStatus {
        usage,
        source: "mine".to_owned(),
        warn_at: now(),
        expires_at: Time(now().0 + Duration::from_secs(60)),
    }];
    case
}

/// The outcome has no certificates, as after a restart of an operator that cannot check the Secrets.
#[test]
fn every_expiring_certificate_warns_and_leaves_the_cluster_ready() {
    use CertificateUsage::{Authority, DataPort, DataPortAuthority, Internal, Issuer, Otlp};
    for usage in [DataPort, DataPortAuthority, Authority, Internal, Issuer, Otlp] {
        let mut case = with_expiring(usage);
        case.assert_is("True QuorumAvailable, False Converged, False Healthy, True Ready");
        let message = case.message(ConditionType::CERTIFICATE_EXPIRING);
        assert!(message.contains("mine expires at 2026-01-01T00:01:00Z: "), "{message}");

        case.observed.now -= Duration::from_secs(1);
        assert_eq!(find(&case.status().conditions, ConditionType::CERTIFICATE_EXPIRING), None);
    }
}

#[test]
fn expired_certificate_is_not_reported_as_a_lost_quorum() {
    let mut case = with_expiring(CertificateUsage::DataPort);
    case.observed.now += Duration::from_secs(60);
    assert_eq!(case.conditions()[3], "False CertificateExpired", "before any probe has failed");

    case.pods().for_each(|pod| pod.ready = false);
    case.assert_is("False CertificateExpired, False Converged, True CertificateExpired, False CertificateExpired");
    assert_eq!(case.status().shards[0].primary.as_deref(), Some("prod-s0-0"));

    // The certificate is renewed, but the members have not loaded it yet.
    case.observed.status = case.status();
    case.outcome.certificates = Some(Vec::new());
    case.assert_is("False CertificateExpired, False Converged, True CertificateExpired, False CertificateExpired");
    assert!(case.message(ConditionType::READY).contains("has been replaced"));
    case.outcome.certificates = None;

    // A quorum that is really lost is still reported, so that a rebuild stays possible.
    case.lose(1);
    case.lose(2);
    case.assert_is("False QuorumLost, False Converged, True MemberMissing, False QuorumLost");
    assert!(
        case.message(ConditionType::AVAILABLE)
            .contains("mine expired at 2026-01-01T00:01:00Z")
    );
}

#[test]
fn slow_member_is_not_blamed_on_the_configuration() {
    let mut case = recorded();
    (0..3).for_each(|ordinal| case.time_out(ordinal));
    assert!(case.message(ConditionType::READY).contains("NetworkPolicies"));

    case.outcome.reached = vec!["prod-s0-0".to_owned()];
    let message = case.message(ConditionType::READY);
    assert!(
        message.contains("CPU") && !message.contains("NetworkPolicies") && !message.contains("Secret"),
        "{message}"
    );
}

#[test]
fn pod_that_a_finalizer_holds_is_not_restarting() {
    let mut case = healthy();
    case.outcome.step = Some(Step::Restart(Restart {
        action: restart::Action::Wait("prod-s0-2 is restarting".to_owned()),
        remaining: Vec::new(),
    }));
    case.observed.restarting = Some("prod-s0-2".to_owned());
    case.time_out(2);
    case.observed.members[2].pod_info.as_mut().unwrap().deleting = true;
    case.outcome.blockers = vec![PodBlocker {
        pod: "prod-s0-2".to_owned(),
        cause: "finalizers keep it".to_owned(),
    }];

    case.assert_is("True QuorumAvailable, True RollingOut, True PodBlocked, False PodBlocked");
    assert_eq!(case.rolling_out(), "the restart of members waits for prod-s0-2: finalizers keep it");
}

#[test]
fn quarantine_and_clock_skew_are_reported() {
    let mut case = healthy();
    case.outcome.skewed = vec!["prod-s0-1".to_owned()];
    case.assert_is("True QuorumAvailable, False Converged, True ClockSkew, False ClockSkew");
    let damaged = case.report(2);
    damaged.state = MemberState::Quarantined;
    damaged.role = None;
    damaged.ready = false;
    case.assert_is("True QuorumAvailable, False Converged, True Quarantined, False Quarantined");
    assert!(case.message(ConditionType::READY).starts_with("the data of prod-s0-2 is damaged"));
}

#[test]
fn unformed_group_is_not_available() {
    let mut case = healthy();
    case.observed.status.shards.clear();
    case.outcome.step = Some(Step::Wait("waiting for a response from prod-s0-1".to_owned()));
    case.assert_is("False NotFormed, True Forming, False Healthy, False Forming");
    assert_eq!(case.message(ConditionType::PROGRESSING), "waiting for a response from prod-s0-1");
    case.outcome.step = Some(Step::MarkFormed);
    case.assert_is("True QuorumAvailable, False Converged, False Healthy, True Ready");
}

#[test]
fn new_group_is_forming_until_its_first_probes() {
    let mut case = healthy();
    case.observed.status.shards.clear();
    case.observed.status = case.status();
    case.pods().for_each(|pod| pod.ready = false);
    case.outcome.step = Some(Step::MarkFormed);
    case.outcome.is_just_formed = true;
    case.assert_is("False NotFormed, True Forming, False Healthy, False Forming");
    case.outcome.is_just_formed = false;
    assert_eq!(case.conditions()[0], "False QuorumLost");
}

#[test]
fn pending_settings_are_progressing_and_not_ready() {
    let mut case = healthy();
    case.outcome.settings_error = Some(Error::Pending("not on prod-s0-2 yet".to_owned()));
    case.assert_is("True QuorumAvailable, True RollingOut, False Healthy, False RollingOut");
}

/// The restarting member does not count as missing, but any other absent member does.
#[test]
fn rolling_restart_is_progressing_and_not_degraded() {
    let mut case = healthy();
    case.outcome.step = Some(Step::Restart(Restart {
        action: restart::Action::Wait("prod-s0-2 restarts".to_owned()),
        remaining: vec!["prod-s0-0".to_owned()],
    }));
    case.observed.restarting = Some("prod-s0-2".to_owned());
    case.observed.members[2] = Member::empty("prod-s0-2".to_owned());
    case.assert_is("True QuorumAvailable, True RollingOut, False Healthy, False RollingOut");
    assert_eq!(case.rolling_out(), "prod-s0-2 restarts; still to be restarted: prod-s0-0");
    case.observed.restarting = None;
    assert_eq!(case.conditions()[2], "True MemberMissing");
}

#[test]
fn image_of_ready_pods_is_recorded() {
    let mut case = healthy();
    let image = |case: &Case| case.status().shards[0].image.clone();
    assert_eq!(image(&case), None);
    case.pods().for_each(|pod| pod.image = Some("example.org/kvnode:1".to_owned()));
    assert_eq!(image(&case).as_deref(), Some("example.org/kvnode:1"));
    case.observed.status = case.status();
    for pod in case.pods() {
        pod.ready = false;
        pod.image = Some("example.org/kvnode:nope".to_owned());
    }
    assert_eq!(image(&case).as_deref(), Some("example.org/kvnode:1"));
}

/// A permanent rejection puts the leader's message into the conditions.
#[test]
fn rejected_change_reports_the_leaders_message() {
    let mut case = healthy();
    let pod = "prod-s0-1".to_owned();
    case.outcome.step = change(ChangeCause::Scaling, Action::Remove { pod, id: 12 });
    case.outcome.error = Some(Error::Halted {
        reason: Reason::CHANGE_REFUSED,
        message: "taking prod-s0-1 out of the group: it is the only voter".to_owned(),
    });
    case.assert_is("True QuorumAvailable, True Scaling, True ChangeRefused, False ChangeRefused");
    for type_ in [ConditionType::PROGRESSING, ConditionType::DEGRADED] {
        assert!(case.message(type_).contains("it is the only voter"), "{type_}");
    }
}

#[test]
fn joining_member_is_not_missing_but_lost_voter_is() {
    let mut case = healthy();
    // prod-s0-2 is joining. There are two voters, and both are ready.
    case.reports().for_each(|report| report.members.truncate(2));
    let learner = case.report(2);
    learner.role = Some(Role::Learner);
    learner.ready = false;
    case.outcome.step = change(
        ChangeCause::Scaling,
        Action::Wait("prod-s0-2 is a learner and catches up".to_owned()),
    );
    case.assert_is("True QuorumAvailable, True Scaling, False Healthy, False Scaling");
    assert_eq!(case.message(ConditionType::PROGRESSING), "prod-s0-2 is a learner and catches up");
    assert!(case.message(ConditionType::AVAILABLE).contains("2 of 2 members are ready"));
    assert!(!case.status().shards[0].members[2].voter);

    // prod-s0-2 was a voter, and its pod runs a different member.
    let mut case = healthy();
    let other = case.report(2);
    other.id = 9;
    other.role = None;
    other.ready = false;
    case.outcome.step = change(ChangeCause::Replacing, Action::Wait("prod-s0-2 catches up".to_owned()));
    case.assert_is("True QuorumAvailable, True ReplacingMember, True MemberMissing, False MemberMissing");
    assert!(case.message(ConditionType::AVAILABLE).contains("2 of 3 members are ready"));
}

#[test]
fn voter_ids_are_kept_without_a_leader() {
    let mut case = recorded();
    for (id, report) in (50..).zip(case.reports()) {
        report.id = id;
        report.state = MemberState::Blank;
        report.role = None;
        report.members.clear();
    }
    for _ in 0..2 {
        case.observed.status = case.status();
        let members = case.observed.status.shards[0].members.iter();
        let ids: Vec<&str> = members.map(|member| member.id.as_deref().unwrap()).collect();
        assert_eq!(ids, ["1", "2", "3"]);
    }
}

#[test]
fn paused_cluster_with_deferred_work_is_not_ready() {
    let paused = || {
        let mut case = healthy();
        Arc::make_mut(&mut case.observed.cluster).spec.maintenance.paused = true;
        case
    };
    let behind = "True QuorumAvailable, False Paused, False Healthy, False Paused";
    paused().assert_is("True QuorumAvailable, False Paused, False Healthy, True Ready");

    let mut case = paused();
    case.outcome.step = Some(Step::Restart(Restart {
        action: restart::Action::Evict("prod-s0-1".to_owned()),
        remaining: Vec::new(),
    }));
    case.assert_is(behind);

    let mut case = paused();
    case.outcome.drifted = vec!["Service prod".to_owned()];
    case.assert_is(behind);
    let ready = case.message(ConditionType::READY);
    assert!(ready.ends_with("; deferred until the pause ends: Service prod"), "{ready}");

    let mut case = paused();
    case.outcome.settings_error = Some(Error::Pending("the members have the settings of an earlier spec".to_owned()));
    case.assert_is(behind);

    let mut case = paused();
    case.outcome.step = change(
        ChangeCause::Scaling,
        Action::Wait("waiting for prod-s0-3 to report that it is blank".to_owned()),
    );
    case.assert_is(behind);
}

#[test]
fn any_error_clears_ready_and_permanent_errors_degrade_immediately() {
    let mut case = healthy();
    let text = || "x".to_owned();
    let member = || {
        let problem = kvfleet_api::Problem::new(kvfleet_api::Code::Conflict, "x", "t");
        Error::member("form the group")(kvfleet_client::admin::Error::Refused(Box::new(problem)))
    };
    for (error, expected) in [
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
        (Error::Pending(text()), "False Healthy"),
        (
            Error::BeingCollected {
                kind: text(),
                name: text(),
                owner: text(),
            },
            "False Healthy",
        ),
        (quota_error(), "False Healthy"),
        (member(), "False Healthy"),
    ] {
        case.outcome.error = Some(error);
        let actual = case.conditions();
        assert_eq!((actual[2].as_str(), actual[1].as_str()), (expected, "True Applying"));
        assert!(actual[3].starts_with("False"), "{expected}: {}", actual[3]);
    }
    // A new generation gets no grace period, because none of it has been applied.
    case.observed = recorded().observed;
    Arc::make_mut(&mut case.observed.cluster).metadata.generation = Some(2);
    case.outcome.error = Some(quota_error());
    assert_eq!(case.conditions()[3], "False Applying");
    let ready = case.message(ConditionType::READY);
    assert!(
        ready.contains("apply Service storage/prod") && ready.contains("exceeded quota"),
        "{ready}"
    );
    assert_ne!(case.message(ConditionType::DEGRADED), "nothing is wrong");
}

#[test]
fn error_degrades_after_30_s_but_pending_step_does_not() {
    let mut case = recorded();
    case.outcome.failing_for = Duration::from_secs(30);
    for (error, expected) in [
        (quota_error(), "True ApplyFailed"),
        (Error::Pending("a learner catches up".to_owned()), "False Healthy"),
    ] {
        case.outcome.error = Some(error);
        assert_eq!(case.conditions()[2], expected);
    }
    case.outcome.error = None;
    case.outcome.settings_error = Some(quota_error());
    assert_eq!(case.conditions()[2], "True ApplyFailed");
}

#[test]
fn transient_error_is_ignored_once_converged() {
    let mut case = recorded();
    case.outcome.error = Some(quota_error());
    case.outcome.failing_for = Duration::from_secs(1);
    assert_eq!(case.conditions()[3], "True Ready");
    case.outcome.failing_for = STATUS_GRACE_PERIOD;
    assert_eq!(case.conditions()[3], "False Applying");
    // A failed settings request gets the same grace period.
    case.outcome.settings_error = case.outcome.error.take();
    case.outcome.failing_for = Duration::from_secs(1);
    assert_eq!(case.conditions()[3], "True Ready");
}

#[test]
fn one_late_response_does_not_change_the_status() {
    for late in [0, 2] {
        let mut case = recorded();
        case.time_out(late);
        case.observed.members[late].responded_recently = true;
        assert_eq!(case.status(), case.observed.status, "{late}");
        assert_eq!(
            primary(&case.observed).unwrap().0.pod,
            "prod-s0-0",
            "the followers report it as leader"
        );
        // The member has been unresponsive for longer, and its pod is not ready.
        let member = &mut case.observed.members[late];
        member.responded_recently = false;
        member.pod_info.as_mut().unwrap().ready = false;
        assert_eq!(case.conditions()[2], "True MemberMissing", "{late}");
    }
}

#[test]
fn election_keeps_available_for_the_grace_period() {
    let mut case = recorded();
    for report in case.reports() {
        report.role = Some(Role::Follower);
        report.leader = None;
        report.ready = false;
    }
    case.outcome.unavailable_for = Duration::from_secs(1);
    // Reconcile twice, so that the second run reads the status of the first.
    for _ in 0..2 {
        case.assert_is("True QuorumAvailable, False Converged, False Healthy, True Ready");
        case.observed.status = case.status();
        assert_eq!(case.observed.status.shards[0].primary.as_deref(), Some("prod-s0-0"));
    }
    case.outcome.unavailable_for = STATUS_GRACE_PERIOD;
    case.assert_is("False QuorumLost, False Converged, True MemberMissing, False QuorumLost");
    assert_eq!(case.status().shards[0].primary, None);

    // An absent or blank member is missing immediately, even during an election.
    case.outcome.unavailable_for = Duration::from_secs(1);
    case.report(1).state = MemberState::Blank;
    case.lose(2);
    assert_eq!(case.conditions()[2], "True MemberMissing");
    let missing = case.message(ConditionType::DEGRADED);
    assert!(missing.starts_with("prod-s0-1, prod-s0-2 are"), "{missing}");
    // A shard that was already degraded stays degraded during an election.
    case.observed.status = case.status();
    case.observed.members[2] = case.observed.members[0].clone();
    assert_eq!(case.conditions()[2], "True MemberMissing");
}

#[test]
fn unreachable_members_are_unknown_and_keep_their_status() {
    let mut case = recorded();
    for member in &mut case.observed.members {
        member.report = None;
        member.poll_error = Some(PollError::NotPolled("cannot read Secret storage/prod-operator-tls".to_owned()));
    }
    let unknown = "Unknown MembersUnreachable";
    let all_unknown = format!("{unknown}, False Converged, {unknown}, {unknown}");
    case.assert_is(&all_unknown);
    let before = &case.observed.status.shards;
    assert_eq!(case.status().shards, *before, "primary and members are unchanged");
    assert!(case.message(ConditionType::AVAILABLE).contains("the Secret prod-operator-tls"));
    // The progress of a new generation is unknown.
    Arc::make_mut(&mut case.observed.cluster).metadata.generation = Some(2);
    assert_eq!(case.conditions()[1], unknown);

    // Polls time out, as behind a NetworkPolicy, but the pods are ready, which requires a quorum.
    let mut case = recorded();
    (0..3).for_each(|ordinal| case.time_out(ordinal));
    case.assert_is(&all_unknown);
    case.pods().for_each(|pod| pod.ready = false);
    assert_eq!(case.conditions()[0], "False QuorumLost");
    // Without pods there is no quorum, regardless of the polls.
    case.observed.members.iter_mut().for_each(|member| member.pod_info = None);
    assert_eq!(case.conditions()[0], "False QuorumLost");
}

#[test]
fn unreachable_member_is_not_reported_as_missing() {
    let mut case = recorded();
    case.time_out(1);
    case.assert_is("True QuorumAvailable, False Converged, True MembersUnreachable, False MembersUnreachable");
}

#[test]
fn shard_does_not_become_converged_without_a_leader() {
    let mut case = healthy();
    for report in case.reports() {
        report.role = Some(Role::Follower);
        report.leader = None;
        report.ready = false;
    }
    assert_eq!(case.conditions()[1], "True Applying");
}

#[test]
fn invalid_field_does_not_hide_blocked_pods() {
    let mut case = healthy();
    case.outcome.error = Some(Error::InvalidSpec {
        field: "monitoring.podMonitor",
        problem: "there are no PodMonitors".to_owned(),
    });
    case.outcome.blockers = vec![PodBlocker {
        pod: "prod-s0-0".to_owned(),
        cause: "no node fits".to_owned(),
    }];

    assert_eq!(case.conditions()[3], "False InvalidSpec");
    let message = case.message(ConditionType::READY);
    assert!(message.ends_with("there are no PodMonitors; prod-s0-0: no node fits"), "{message}");
}

#[test]
fn pod_blockers_are_reported() {
    let mut case = healthy();
    case.observed.status.shards.clear();
    case.outcome.step = Some(Step::Wait("waiting for a response from prod-s0-1".to_owned()));
    let blocker = |pod: &str| PodBlocker {
        pod: pod.to_owned(),
        cause: "no such image".to_owned(),
    };
    case.outcome.blockers = vec![blocker("prod-s0-0"), blocker("prod-s0-1")];
    assert_eq!(case.conditions()[2], "True PodBlocked");
    assert_eq!(case.message(ConditionType::DEGRADED), "prod-s0-0, prod-s0-1: no such image");
    // In a formed group, the blocker is reported as the cause of the missing member.
    case.observed = healthy().observed;
    case.lose(1);
    case.outcome.step = Some(Step::Converged);
    assert_eq!(case.conditions()[2], "True MemberMissing");
    assert!(case.message(ConditionType::DEGRADED).contains("no such image"));
}

#[test]
fn usage_is_updated_only_when_due() {
    let mut case = recorded();
    case.report(0).storage_used = 500 << 20;
    let used = |due| {
        let status = compose(&case.observed, &case.outcome, due, &now());
        status.shards[0].members[0].storage_used.as_ref().unwrap().as_str().to_owned()
    };
    assert_eq!(used(false), "20Mi");
    assert_eq!(used(true), "491Mi");
}

/// Log segments and engine files fluctuate even without writes.
#[test]
fn usage_is_updated_only_on_significant_change() {
    let mut case = healthy();
    let mut report_usage = |percent: u64| {
        // Half a step above `percent`, so that it rounds down to `percent`.
        case.report(0).storage_used = (1 << 30) / 1000 * (percent * 10 + 5);
        case.observed.status = case.status();
        let member = &case.observed.status.shards[0].members[0];
        let used = member.storage_used.as_ref().unwrap().bytes().unwrap();
        used.div_ceil((1 << 30) / 100)
    };
    let reported: Vec<u64> = [10, 12, 14, 11, 8, 15, 79, 81, 82, 81, 80, 60]
        .into_iter()
        .map(&mut report_usage)
        .collect();
    assert_eq!(reported, [10, 10, 10, 10, 10, 15, 79, 81, 82, 82, 80, 60]);
}

#[test]
fn blank_member_reports_no_usage() {
    let mut case = healthy();
    case.report(0).state = MemberState::Blank;
    let members = &case.status().shards[0].members;
    assert_eq!(members[0].storage_used, None);
    assert!(members[1].storage_used.is_some());
}

/// A level that is raised during formation is reported once, after the raise.
#[test]
fn level_is_reported_once_raised_or_held() {
    let mut case = healthy();
    let mut update = |levels: [(Option<u32>, u32); 3], held_by: &[&str]| {
        for (report, (level, highest)) in case.reports().zip(levels) {
            report.level = level;
            report.supported_levels.highest = highest;
            report.level_held_by = held_by.iter().map(|by| (*by).to_owned()).collect();
        }
        case.observed.status = case.status();
        let shard = &case.observed.status.shards[0];
        (shard.level, shard.supported_level, is_level_raise_pending(&case.observed))
    };
    let all = |level| [(Some(level), 2), (Some(level), 2), (Some(level), 2)];
    assert_eq!(update(all(1), &[]), (None, None, true), "a raise is pending");
    assert_eq!(update(all(2), &[]), (Some(2), None, false));
    let newer = [(Some(2), 3), (Some(2), 3), (Some(2), 3)];
    assert_eq!(update(newer, &["the settings hold it"]), (Some(2), Some(3), false));
    assert_eq!(update(newer, &[]), (Some(2), Some(3), true), "a new leader has not checked yet");
    let mixed = [(Some(2), 3), (Some(2), 2), (Some(2), 3)];
    assert_eq!(update(mixed, &["prod-s0-1 knows up to level 2"]), (Some(2), Some(2), false));
    let raised = [(Some(3), 3), (Some(3), 3), (Some(2), 3)];
    assert_eq!(update(raised, &[]), (Some(3), None, false));
}

#[test]
fn leader_with_the_higher_term_is_the_primary() {
    let mut case = healthy();
    case.report(0).term = 3;
    case.report(1).role = Some(Role::Primary);
    let (leader, term) = primary(&case.observed).unwrap();
    assert_eq!((leader.pod.as_str(), term), ("prod-s0-1", 4));
}
