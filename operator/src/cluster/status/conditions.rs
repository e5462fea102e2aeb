//! Computes the Available, Progressing, Degraded and Ready conditions, each as a pure function.
//!
//! The conditions always distinguish "not applied", "unreachable" and "lost". A transient problem, such as one late response, an election
//! or one rejected request, is reported only after it has lasted for [`STATUS_GRACE_PERIOD`].

use std::time::Duration;

use kvfleet_api::admin::MemberState;
use kvfleet_crds::{
    KvClusterStatus,
    cluster::{Formation, MemberStatus},
    conditions::{ConditionStatus, ConditionType, Observation, Reason, find},
};

use super::{auth::AuthState, certificates::CertificateState, maintenance::MaintenanceState};
use crate::{
    cluster::{
        observe::{
            Member, Observed, PollResult,
            blockers::PodBlocker,
            fenced,
            members::{is_primary_confirmed, membership, primary},
        },
        outcome::{Outcome, STATUS_GRACE_PERIOD},
        plan::{Step, membership::ChangeCause, rollout::stuck_message},
    },
    error::{Error, ErrorKind, chain},
};

/// Time for which an error must persist before it sets Degraded.
const DEGRADED_AFTER: Duration = Duration::from_secs(30);

pub struct ConditionInputs {
    maintenance: MaintenanceState,
    auth: AuthState,
    certificates: CertificateState,
    formation: Formation,
    leader: Option<String>,
    is_leader_confirmed: bool,
    /// Whether the leader itself has reported the group's membership and state.
    is_group_known: bool,
    voters: usize,
    /// Voters that are ready and have responded.
    ready_voters: usize,
    /// Voters that are missing or not ready.
    missing: Vec<String>,
    /// Members whose data is damaged.
    quarantined: Vec<String>,
    /// Voters whose clock is wrong.
    skewed: Vec<String>,
    /// Members without a report that were not polled or whose pod is ready, each with the cause.
    unreachable: Vec<PodBlocker>,
    unreachable_advice: String,
    any_responded: bool,
    /// Pods that cannot run, each with the cause.
    blockers: Vec<PodBlocker>,
    /// Progress message of a rolling restart.
    rollout: Option<String>,
    /// Message that explains a stuck rollout.
    stuck: Option<String>,
    /// Message on the state of `maintenance.fencedMembers`.
    fenced: Option<String>,
    /// Fenced voters, which count toward the quorum although they are not ready.
    fenced_voters: usize,
    /// The work that is deferred, if the cluster is paused.
    paused: Option<Vec<String>>,
    waiting_for: Option<String>,
    change: Option<(ChangeCause, String)>,
    /// The volume operation in progress.
    volume_step: Option<(Reason, String)>,
    volume_problem: Option<(Reason, String)>,
    settings_failure: Option<Failure>,
    failure: Option<Failure>,
    /// Time since the errors began.
    failing_for: Duration,
    /// The previous message of Available, while the grace period keeps that condition true.
    held_message: Option<String>,
    /// Whether the previous status reported this generation as converged.
    was_converged: bool,
}

/// An error that stopped a step, classified for the conditions.
struct Failure {
    /// The reason for Degraded, if the error needs user action.
    degraded_reason: Option<Reason>,
    /// Whether the error only means that a step is still in progress.
    is_pending: bool,
    message: String,
}

impl ConditionInputs {
    pub fn new(observed: &Observed, outcome: &Outcome, formation: Formation, members: &[MemberStatus]) -> Self {
        let change = match &outcome.step {
            Some(Step::Change(change)) => Some(change),
            _ => None,
        };
        let group = membership(observed);
        let is_voter = |pod: &str| group.is_some_and(|group| group.iter().any(|member| member.voter && member.name == pod));
        // A member that is joining or leaving does not count as missing, but an absent voter does.
        let scaling = change.is_some_and(|change| change.cause == ChangeCause::Scaling);
        let leader = primary(observed);
        let is_group_known = leader.is_some_and(|(member, _)| member.report.is_some());
        let pairs = || observed.members.iter().zip(members);
        let held_message =
            is_in_grace_period(&observed.status, outcome).then(|| condition_message(&observed.status, ConditionType::AVAILABLE));
        // No member is ready during an election, so running members do not count as missing, unless the shard was already degraded.
        let in_election = held_message.is_some() && !is_true(&observed.status, ConditionType::DEGRADED);
        let is_member = |member: &Member| member.report.as_ref().is_some_and(|report| report.state == MemberState::Member);
        let is_quarantined = |member: &&Member| {
            member
                .report
                .as_ref()
                .is_some_and(|report| report.state == MemberState::Quarantined)
        };
        let is_exempt = |member: &Member| observed.restarting.as_ref() == Some(&member.pod) || fenced::is_participating(member);
        let missing = pairs().filter(|(polled, member)| {
            unreachable(polled).is_none()
                && !is_exempt(polled)
                && !(in_election && is_member(polled))
                && if member.voter {
                    !member.ready
                } else {
                    is_voter(&member.pod) || (!scaling && is_group_known)
                }
        });
        let voters = group.map_or_else(
            || members.iter().filter(|member| member.voter).count(),
            |group| group.iter().filter(|member| member.voter).count(),
        );
        let responded = |member: &Member| member.report.is_some() || member.responded_recently;
        let ready_voters = pairs().filter(|(polled, member)| member.voter && member.ready && responded(polled));
        let generation = observed.cluster.metadata.generation;
        let rollout = match &outcome.step {
            Some(Step::Restart(restart)) => Some(held_restart(observed, outcome).unwrap_or_else(|| restart.to_string())),
            _ => None,
        };
        ConditionInputs {
            maintenance: MaintenanceState::of(observed, outcome),
            auth: AuthState::of(observed, outcome),
            certificates: CertificateState::of(observed, outcome),
            formation,
            is_leader_confirmed: is_primary_confirmed(observed),
            leader: leader.map(|(member, _)| member.pod.clone()),
            is_group_known,
            voters: if voters == 0 { members.len() } else { voters },
            ready_voters: ready_voters.count(),
            missing: missing.map(|(_, member)| member.pod.clone()).collect(),
            quarantined: observed
                .members
                .iter()
                .filter(is_quarantined)
                .map(|member| member.pod.clone())
                .collect(),
            skewed: outcome.skewed.clone(),
            unreachable: observed.members.iter().filter_map(unreachable).collect(),
            unreachable_advice: unreachable_advice(observed, outcome),
            any_responded: observed.members.iter().any(responded),
            blockers: outcome.blockers.clone(),
            paused: (observed.cluster.spec.maintenance.paused).then(|| deferred_work(outcome)),
            rollout,
            fenced: fenced::message(observed),
            fenced_voters: pairs()
                .filter(|(polled, member)| member.voter && !member.ready && fenced::is_participating(polled))
                .count(),
            stuck: stuck_message(observed),
            waiting_for: match &outcome.step {
                Some(Step::Wait(text)) => Some(text.clone()),
                Some(Step::Fence { pod, .. }) => Some(format!("changing the fence of {pod}")),
                Some(Step::Switchover(transfer)) => Some(transfer.to_string()),
                _ => None,
            },
            change: change.map(|change| {
                // The leader's response is more informative than the planned action.
                let detail = match &outcome.error {
                    Some(Error::Pending(response) | Error::Halted { message: response, .. }) => response.clone(),
                    _ => change.action.to_string(),
                };
                (change.cause, detail)
            }),
            volume_step: match &outcome.step {
                Some(Step::Volumes(action)) => Some((action.reason(), action.to_string())),
                _ => None,
            },
            volume_problem: super::volumes::problem(observed),
            settings_failure: outcome.settings_error.as_ref().map(Failure::of),
            failure: outcome.error.as_ref().map(Failure::of),
            failing_for: outcome.failing_for,
            held_message,
            was_converged: find(&observed.status.conditions, ConditionType::PROGRESSING).is_some_and(|progressing| {
                progressing.reason == Reason::CONVERGED.as_str() && progressing.observed_generation == generation
            }),
        }
    }

    /// Returns the conditions in display order.
    pub fn observations(&self) -> Vec<Observation> {
        let mut available = self.available();
        let mut progressing = self.progressing();
        let mut degraded = self.degraded();
        self.maintenance.amend(&mut available, &mut progressing, &mut degraded);
        self.auth.amend(&mut progressing, &mut degraded);
        self.certificates.amend(&mut available, &mut degraded);
        let ready = self.ready(&available, &progressing, &degraded);

        let mut observations = vec![available, progressing, degraded, ready];
        observations.extend(self.certificates.condition.clone());
        observations
    }

    fn available(&self) -> Observation {
        let yes = |message: String| Observation::new(ConditionType::AVAILABLE, true, Reason::QUORUM_AVAILABLE, message);
        let no = |reason, message: String| Observation::new(ConditionType::AVAILABLE, false, reason, message);
        if self.formation != Formation::Formed {
            return no(Reason::NOT_FORMED, "the group has not been formed yet".to_owned());
        }
        let lost = |message| no(Reason::QUORUM_LOST, message);
        let quorum = self.voters / 2 + 1;
        match (&self.leader, &self.held_message) {
            (Some(leader), _) if self.ready_voters + self.fenced_voters >= quorum => yes(format!(
                "{leader} is the primary, {} of {} members are ready",
                self.ready_voters, self.voters
            )),
            (_, Some(message)) => yes(message.clone()),
            // The unreachable members may form a quorum with the ready ones.
            _ if !self.unreachable.is_empty() && self.ready_voters + self.unreachable.len() >= quorum => {
                self.unknown(ConditionType::AVAILABLE)
            }
            (Some(leader), _) if self.is_leader_confirmed => lost(format!(
                "{leader} is the primary, but {} of {} members are ready and {quorum} are needed",
                self.ready_voters, self.voters
            )),
            _ => lost(format!(
                "there is no primary, and {} of {} members are ready",
                self.ready_voters, self.voters
            )),
        }
    }

    fn progressing(&self) -> Observation {
        let yes = |reason, message: String| Observation::new(ConditionType::PROGRESSING, true, reason, message);
        let no = |reason, message: String| Observation::new(ConditionType::PROGRESSING, false, reason, message);
        if let Some(waiting) = &self.paused {
            let waiting = if waiting.is_empty() {
                String::new()
            } else {
                format!("; deferred until the pause ends: {}", waiting.join(", "))
            };
            let message = format!("maintenance.paused is true: only status, the primary label and certificates are updated{waiting}");
            return no(Reason::PAUSED, message);
        }
        let forming = self.formation != Formation::Formed;
        match &self.failure {
            // The plan step reports what it is waiting for, below.
            Some(failure) if failure.is_pending && (forming || self.change.is_some() || self.rollout.is_some()) => {}
            Some(failure) if failure.degraded_reason == Some(Reason::CHANGE_REFUSED) && self.change.is_some() => {}
            Some(failure) if !self.is_transient(failure) => return yes(Reason::APPLYING, not_applied(failure)),
            _ => {}
        }
        if forming {
            let pending = self.failure.as_ref().map(|failure| failure.message.clone());
            let message = self.waiting_for.clone().or(pending);
            return yes(Reason::FORMING, message.unwrap_or_else(|| "the group is being formed".to_owned()));
        }
        if let Some((cause, text)) = &self.change {
            let reason = match cause {
                ChangeCause::Scaling => Reason::SCALING,
                ChangeCause::Replacing => Reason::REPLACING_MEMBER,
            };
            return yes(reason, text.clone());
        }
        if let Some((reason, text)) = &self.volume_step {
            return yes(*reason, text.clone());
        }
        if let Some(text) = &self.waiting_for {
            return yes(Reason::APPLYING, text.clone());
        }
        if let Some(message) = &self.rollout {
            return yes(Reason::ROLLING_OUT, message.clone());
        }
        match &self.settings_failure {
            Some(settings) if settings.is_pending => return yes(Reason::ROLLING_OUT, settings.message.clone()),
            Some(settings) if !self.is_transient(settings) => return yes(Reason::APPLYING, not_applied(settings)),
            _ => {}
        }
        if !self.is_group_known && !self.was_converged {
            // Only the leader can report whether the members have applied this generation.
            return if self.any_responded || self.unreachable.is_empty() {
                yes(
                    Reason::APPLYING,
                    "waiting for a primary to determine the remaining changes".to_owned(),
                )
            } else {
                self.unknown(ConditionType::PROGRESSING)
            };
        }
        no(Reason::CONVERGED, "the cluster matches the spec".to_owned())
    }

    fn degraded(&self) -> Observation {
        let yes = |reason, message: String| Observation::new(ConditionType::DEGRADED, true, reason, message);
        let failures = || [&self.failure, &self.settings_failure].into_iter().flatten();
        if let Some((reason, failure)) = failures().find_map(|failure| Some((failure.degraded_reason?, failure))) {
            return yes(reason, self.with_blockers(failure.message.clone()));
        }
        if let Some(failure) = failures().find(|failure| !failure.is_pending && self.failing_for >= DEGRADED_AFTER) {
            return yes(Reason::APPLY_FAILED, self.with_blockers(not_applied(failure)));
        }
        if let Some(stuck) = &self.stuck {
            return yes(Reason::ROLLOUT_STUCK, self.with_missing(stuck));
        }
        // A lost volume explains a missing member, so it comes first. Other volume problems are less urgent than a missing member.
        if let Some((Reason::VOLUME_LOST, message)) = &self.volume_problem {
            return yes(Reason::VOLUME_LOST, message.clone());
        }
        if !self.quarantined.is_empty() {
            let damaged = format!(
                "the data of {} is damaged (see the pod's log): a damaged member is replaced once all other voters are healthy",
                self.quarantined.join(", ")
            );
            return yes(Reason::QUARANTINED, self.with_missing(&damaged));
        }
        if let Some((Reason::VOLUME_CHANGE_BLOCKED, message)) = &self.volume_problem {
            return yes(Reason::VOLUME_CHANGE_BLOCKED, self.with_missing(message));
        }
        if self.formation == Formation::Formed && !self.missing.is_empty() {
            let missing = match self.missing.as_slice() {
                [pod] => format!("{pod} is missing or not ready"),
                pods => format!("{} are missing or not ready", pods.join(", ")),
            };
            return yes(Reason::MEMBER_MISSING, self.with_blockers(missing));
        }
        if !self.blockers.is_empty() {
            return yes(Reason::POD_BLOCKED, format_blockers(&self.blockers));
        }
        if self.formation == Formation::Formed && !self.unreachable.is_empty() {
            return if self.any_responded {
                yes(Reason::MEMBERS_UNREACHABLE, self.unreachable_message())
            } else {
                self.unknown(ConditionType::DEGRADED)
            };
        }
        if let Some((reason, message)) = &self.volume_problem {
            return yes(*reason, message.clone());
        }
        if let Some(fenced) = &self.fenced {
            return yes(Reason::MEMBER_FENCED, fenced.clone());
        }
        if !self.skewed.is_empty() {
            let pods = self.skewed.join(", ");
            let message =
                format!("the clock of {pods} is more than 1 s from the median of the voters' clocks: synchronise the nodes' clocks");
            return yes(Reason::CLOCK_SKEW, message);
        }
        let message = match self.failure {
            Some(_) => "no member is missing; see Progressing for what is not applied yet",
            None => "nothing is wrong",
        };
        Observation::new(ConditionType::DEGRADED, false, Reason::HEALTHY, message)
    }

    fn ready(&self, available: &Observation, progressing: &Observation, degraded: &Observation) -> Observation {
        // Degraded gives the same reason whether one member or a majority is missing, so Ready must name the lost quorum.
        let is_about_members = [
            Reason::MEMBER_MISSING,
            Reason::QUARANTINED,
            Reason::VOLUME_LOST,
            Reason::VOLUME_CHANGE_BLOCKED,
        ]
        .contains(&degraded.reason);
        if available.reason == Reason::QUORUM_LOST && is_about_members {
            let message = format!("{}; {}", degraded.message, available.message);
            return Observation::new(ConditionType::READY, false, Reason::QUORUM_LOST, message);
        }
        // If a pause defers part of the spec, the members do not run this generation.
        let has_deferred = self.paused.as_ref().is_some_and(|waiting| !waiting.is_empty());
        let checks = [
            (degraded, degraded.status == ConditionStatus::True),
            (progressing, progressing.status == ConditionStatus::True || has_deferred),
            (available, available.status != ConditionStatus::True),
            (progressing, progressing.status == ConditionStatus::Unknown),
            (degraded, degraded.status == ConditionStatus::Unknown),
        ];
        let (status, reason, source) = match checks.into_iter().find(|(_, blocks)| *blocks) {
            None => (ConditionStatus::True, Reason::READY, available),
            Some((source, _)) if source.status == ConditionStatus::Unknown => (ConditionStatus::Unknown, source.reason, source),
            Some((source, _)) => (ConditionStatus::False, source.reason, source),
        };
        Observation::new(ConditionType::READY, status, reason, source.message.clone())
    }

    /// A pod that cannot run may be the cause of an outage, so no other problem hides it.
    fn with_blockers(&self, message: String) -> String {
        if self.blockers.is_empty() {
            message
        } else {
            format!("{message}; {}", format_blockers(&self.blockers))
        }
    }

    fn with_missing(&self, message: &str) -> String {
        if self.missing.is_empty() {
            message.to_owned()
        } else {
            format!("{message}. Missing or not ready: {}", self.missing.join(", "))
        }
    }

    /// Whether the failure is ignored for now: it may clear within the grace period, and this generation was fully applied before.
    fn is_transient(&self, failure: &Failure) -> bool {
        self.was_converged && failure.degraded_reason.is_none() && !failure.is_pending && self.failing_for < STATUS_GRACE_PERIOD
    }

    fn unknown(&self, type_: ConditionType) -> Observation {
        Observation::new(
            type_,
            ConditionStatus::Unknown,
            Reason::MEMBERS_UNREACHABLE,
            self.unreachable_message(),
        )
    }

    fn unreachable_message(&self) -> String {
        format!(
            "the operator cannot reach members that may still be serving: {}; {}",
            format_blockers(&self.unreachable),
            self.unreachable_advice
        )
    }
}

impl Failure {
    fn of(error: &Error) -> Self {
        let degraded_reason = match error {
            Error::Halted { reason, .. } => Some(*reason),
            Error::NotOwned { .. } => Some(Reason::OBJECT_NOT_OWNED),
            Error::InvalidSpec { .. } => Some(Reason::INVALID_SPEC),
            Error::SecretLost { .. } => Some(Reason::SECRET_LOST),
            _ if error.kind() == ErrorKind::Permanent => Some(Reason::APPLY_FAILED),
            _ => None,
        };
        Failure {
            degraded_reason,
            is_pending: error.is_pending(),
            message: chain(error),
        }
    }
}

/// Lists the work that waits for the end of a pause.
fn deferred_work(outcome: &Outcome) -> Vec<String> {
    let mut waiting = outcome.drifted.clone();
    match &outcome.step {
        None | Some(Step::StatefulSet | Step::Settings | Step::Converged | Step::MarkFormed | Step::Hibernate) => {}
        Some(Step::Rebuild(_)) => waiting.push("spec.rebuild".to_owned()),
        Some(Step::Change(change)) => waiting.push(format!("a membership change ({})", change.action)),
        Some(Step::Restart(restart)) => waiting.push(restart.to_string()),
        Some(Step::Volumes(action)) => waiting.push(action.to_string()),
        Some(Step::Fence { pod, .. }) => waiting.push(format!("changing the fence of {pod}")),
        Some(Step::Switchover(transfer)) => waiting.push(transfer.to_string()),
        Some(Step::Wait(text)) => waiting.push(text.clone()),
        Some(Step::RecordIntent(_) | Step::RecreateBlank(_) | Step::Initialize { .. }) => {
            waiting.push("the formation of the group".to_owned())
        }
        Some(Step::FormationLost(text)) => waiting.push(text.clone()),
    }
    waiting.extend(outcome.tls.iter().filter_map(|tls| tls.status.as_ref()?.step.clone()));
    let errors = [&outcome.settings_error, &outcome.error].into_iter().flatten();
    waiting.extend(errors.map(|error| chain(error)));
    waiting
}

/// Returns the cause if a member has not responded but may still be running.
fn unreachable(member: &Member) -> Option<PodBlocker> {
    if member.responded_recently {
        return None;
    }
    let cause = match member.poll_result() {
        PollResult::Report(_) => return None,
        PollResult::NotPolled(cause) => cause,
        PollResult::NoResponse(cause) if member.is_pod_ready() => cause,
        PollResult::NoResponse(_) => return None,
    };
    Some(PodBlocker {
        pod: member.pod.clone(),
        cause: cause.to_owned(),
    })
}

/// Returns the checks for unreachable members. A pod that has responded before, or whose peers respond, is more likely slow than blocked.
fn unreachable_advice(observed: &Observed, outcome: &Outcome) -> String {
    let mut results = observed.members.iter().map(Member::poll_result);
    if results.any(|result| matches!(result, PollResult::NotPolled(_))) {
        return format!("check the Secret {}", observed.names().operator_tls_secret());
    }

    let advice = if outcome.reached.is_empty() {
        "check the NetworkPolicies between the operator's namespace and port 9443"
    } else {
        "the operator has reached this shard before, so check the CPU, memory and disk load of these pods and their nodes, and then any \
         recent change of the network"
    };
    advice.to_owned()
}

/// Returns the message for a rollout that waits for a pod whose deletion is overdue.
fn held_restart(observed: &Observed, outcome: &Outcome) -> Option<String> {
    let mut terminating = observed
        .members
        .iter()
        .filter(|member| member.pod_info.as_ref().is_some_and(|pod| pod.deleting));
    let blocker = terminating.find_map(|member| outcome.blockers.iter().find(|blocker| blocker.pod == member.pod))?;
    Some(format!("the restart of members waits for {}: {}", blocker.pod, blocker.cause))
}

/// Whether Available was true and stays true for now, so that a short election does not flip it.
pub(super) fn is_in_grace_period(status: &KvClusterStatus, outcome: &Outcome) -> bool {
    is_true(status, ConditionType::AVAILABLE) && outcome.unavailable_for < STATUS_GRACE_PERIOD
}

fn is_true(status: &KvClusterStatus, type_: ConditionType) -> bool {
    find(&status.conditions, type_).is_some_and(|condition| condition.status == ConditionStatus::True.as_str())
}

fn condition_message(status: &KvClusterStatus, type_: ConditionType) -> String {
    find(&status.conditions, type_).map_or_else(String::new, |condition| condition.message.clone())
}

fn not_applied(failure: &Failure) -> String {
    format!("the spec is not fully applied: {}", failure.message)
}

/// Formats the blockers, grouping pods that have the same cause.
fn format_blockers(blockers: &[PodBlocker]) -> String {
    let mut groups: Vec<(Vec<&str>, &str)> = Vec::new();
    for PodBlocker { pod, cause } in blockers {
        match groups.iter_mut().find(|(_, group_cause)| group_cause == cause) {
            Some((pods, _)) => pods.push(pod),
            None => groups.push((vec![pod], cause)),
        }
    }
    let texts: Vec<String> = groups.iter().map(|(pods, cause)| format!("{}: {cause}", pods.join(", "))).collect();
    texts.join("; ")
}
