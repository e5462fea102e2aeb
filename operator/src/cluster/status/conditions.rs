//! The four conditions, a pure function each.
//!
//! "Not applied", "could not be asked" and "lost" are three findings, and no condition takes one for another. What is over in a moment (one
//! late answer, an election, one refused request) is none: it is told when it has lasted for [`GRACE`].

use std::time::Duration;

use kvfleet_api::admin::MemberState;
use kvfleet_crds::{
    KvClusterStatus,
    cluster::{Formation, MemberStatus},
    conditions::{ConditionStatus, ConditionType, Observation, Reason, find},
};

use super::maintenance::Maintenance;
use crate::{
    cluster::{
        observe::{
            Heard, Member, Observed, fenced,
            members::{named, primary},
            obstacles::Obstacle,
        },
        outcome::{GRACE, Outcome},
        plan::{Step, membership::Cause, rollout::stuck_message},
    },
    error::{Error, Kind, chain},
};

/// How long the same trouble may last before a person is called.
const LASTING: Duration = Duration::from_secs(30);

/// What the conditions are made from.
pub struct Findings {
    maintenance: Maintenance,
    formation: Formation,
    leader: Option<String>,
    /// Whether the leader itself has told what the group is and does.
    is_group_known: bool,
    voters: usize,
    /// Voters that are ready and were heard.
    ready_voters: usize,
    /// Voters that are missing or not ready.
    missing: Vec<String>,
    /// Members whose data is damaged.
    quarantined: Vec<String>,
    /// Voters whose clock is wrong.
    skewed: Vec<String>,
    /// Members that Kubernetes calls ready, or that were not asked, and that were not heard: each with the reason.
    unreachable: Vec<Obstacle>,
    /// The name of the Secret with the operator's client certificate.
    operator_secret: String,
    /// Whether any member was heard.
    is_any_heard: bool,
    /// Pods that do not run.
    obstacles: Vec<Obstacle>,
    /// For people: how far a rolling restart is.
    rollout: Option<String>,
    /// Why it has stopped.
    stuck: Option<String>,
    /// What has become of `maintenance.fencedMembers`.
    fenced: Option<String>,
    /// Voters that count to the quorum though they are not ready.
    fenced_voters: usize,
    /// Where it is paused: what waits for the end of the pause.
    paused: Option<Vec<String>>,
    waits_for: Option<String>,
    change: Option<(Cause, String)>,
    /// What is being done about volumes, and what is wrong with them.
    volume_step: Option<(Reason, String)>,
    volume_trouble: Option<(Reason, String)>,
    settings: Option<Trouble>,
    trouble: Option<Trouble>,
    /// For how long there has been trouble.
    troubled_for: Duration,
    /// What Available said while it was true, if it may go on being said.
    was_available: Option<String>,
    /// Whether everything of this generation had been applied when it was last known.
    was_converged: bool,
}

/// What stopped something.
struct Trouble {
    /// The reason of Degraded, for what a person has to mend.
    person: Option<Reason>,
    /// Whether it is part of a step that takes its time.
    is_awaited: bool,
    message: String,
}

impl Findings {
    pub fn new(observed: &Observed, outcome: &Outcome, formation: Formation, members: &[MemberStatus]) -> Self {
        let change = match &outcome.step {
            Some(Step::Change(change)) => Some(change),
            _ => None,
        };
        let named = named(observed);
        let votes = |pod: &str| named.is_some_and(|named| named.iter().any(|member| member.voter && member.name == pod));
        // Who is on its way in or out is not missed; who voted and is not there is.
        let scaling = change.is_some_and(|change| change.cause == Cause::Scaling);
        let leader = primary(observed);
        let is_group_known = leader.is_some_and(|(member, _)| member.report.is_some());
        let pairs = || observed.members.iter().zip(members);
        let was_available = is_held(&observed.status, outcome).then(|| message(&observed.status, ConditionType::AVAILABLE));
        // No member is ready without a leader. Who was missing before the election, still is.
        let elects = was_available.is_some() && !is_true(&observed.status, ConditionType::DEGRADED);
        let is_there = |member: &Member| member.report.as_ref().is_some_and(|report| report.state == MemberState::Member);
        let is_quarantined = |member: &&Member| {
            member
                .report
                .as_ref()
                .is_some_and(|report| report.state == MemberState::Quarantined)
        };
        let is_excused = |member: &Member| observed.restarting.as_ref() == Some(&member.pod) || fenced::takes_part(member);
        let missing = pairs().filter(|(seen, member)| {
            unreachable(seen).is_none()
                && !is_excused(seen)
                && !(elects && is_there(seen))
                && if member.voter {
                    !member.ready
                } else {
                    votes(&member.pod) || (!scaling && is_group_known)
                }
        });
        let voters = named.map_or_else(
            || members.iter().filter(|member| member.voter).count(),
            |named| named.iter().filter(|member| member.voter).count(),
        );
        let heard = |member: &Member| member.report.is_some() || member.lately;
        let ready_voters = pairs().filter(|(seen, member)| member.voter && member.ready && heard(seen));
        let generation = observed.cluster.metadata.generation;
        let rollout = match &outcome.step {
            Some(Step::Restart(restart)) => Some(restart.to_string()),
            _ => None,
        };
        Findings {
            maintenance: Maintenance::of(observed, outcome),
            formation,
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
            operator_secret: observed.names().operator_tls_secret(),
            is_any_heard: observed.members.iter().any(heard),
            obstacles: outcome.obstacles.clone(),
            paused: (observed.cluster.spec.maintenance.paused).then(|| held_back(outcome)),
            rollout,
            fenced: fenced::message(observed),
            fenced_voters: pairs()
                .filter(|(seen, member)| member.voter && !member.ready && fenced::takes_part(seen))
                .count(),
            stuck: stuck_message(observed),
            waits_for: match &outcome.step {
                Some(Step::Wait(what)) => Some(what.clone()),
                Some(Step::Fence { pod, .. }) => Some(format!("changing the fence of {pod}")),
                _ => None,
            },
            change: change.map(|change| {
                // What the leader said to it tells more than what was to be done.
                let told = match &outcome.trouble {
                    Some(Error::Waits(why) | Error::Halted { message: why, .. }) => why.clone(),
                    _ => change.act.to_string(),
                };
                (change.cause, told)
            }),
            volume_step: match &outcome.step {
                Some(Step::Volumes(act)) => Some((act.reason(), act.to_string())),
                _ => None,
            },
            volume_trouble: super::volumes::trouble(observed),
            settings: outcome.settings.as_ref().map(Trouble::of),
            trouble: outcome.trouble.as_ref().map(Trouble::of),
            troubled_for: outcome.troubled_for,
            was_available,
            was_converged: find(&observed.status.conditions, ConditionType::PROGRESSING).is_some_and(|progressing| {
                progressing.reason == Reason::CONVERGED.as_str() && progressing.observed_generation == generation
            }),
        }
    }

    /// All four, in the order in which they are shown.
    pub fn observations(&self) -> Vec<Observation> {
        let (mut available, mut progressing, mut degraded) = (self.available(), self.progressing(), self.degraded());
        self.maintenance.amend(&mut available, &mut progressing, &mut degraded);
        let ready = self.ready(&available, &progressing, &degraded);
        vec![available, progressing, degraded, ready]
    }

    fn available(&self) -> Observation {
        let yes = |message: String| Observation::new(ConditionType::AVAILABLE, true, Reason::QUORUM_AVAILABLE, message);
        let no = |reason, message: String| Observation::new(ConditionType::AVAILABLE, false, reason, message);
        if self.formation != Formation::Formed {
            return no(Reason::NOT_FORMED, "the group has not been formed yet".to_owned());
        }
        let lost = |message| no(Reason::QUORUM_LOST, message);
        let quorum = self.voters / 2 + 1;
        match (&self.leader, &self.was_available) {
            (Some(leader), _) if self.ready_voters + self.fenced_voters >= quorum => yes(format!(
                "{leader} leads, {} of {} members are ready",
                self.ready_voters, self.voters
            )),
            (_, Some(message)) => yes(message.clone()),
            // Those that were not heard may well be a quorum with those that were.
            _ if !self.unreachable.is_empty() && self.ready_voters + self.unreachable.len() >= quorum => {
                self.not_asked(ConditionType::AVAILABLE)
            }
            (Some(leader), _) => lost(format!(
                "{leader} leads, but {} of {} members are ready and {quorum} are needed: look at the pods that are not",
                self.ready_voters, self.voters
            )),
            (None, _) => lost(format!(
                "no member leads, {} of {} are ready: look at the pods that are not",
                self.ready_voters, self.voters
            )),
        }
    }

    fn progressing(&self) -> Observation {
        let yes = |reason, message: String| Observation::new(ConditionType::PROGRESSING, true, reason, message);
        let no = |reason, message: String| Observation::new(ConditionType::PROGRESSING, false, reason, message);
        if let Some(waiting) = &self.paused {
            let waiting = match waiting.is_empty() {
                true => String::new(),
                false => format!("; these wait until the pause ends: {}", waiting.join(", ")),
            };
            let message = format!("maintenance.paused is true: only status, the primary's label and the certificates follow{waiting}");
            return no(Reason::PAUSED, message);
        }
        let forming = self.formation != Formation::Formed;
        match &self.trouble {
            // A step of the plan says below what it waits for.
            Some(trouble) if trouble.is_awaited && (forming || self.change.is_some() || self.rollout.is_some()) => {}
            Some(trouble) if trouble.person == Some(Reason::CHANGE_REFUSED) && self.change.is_some() => {}
            Some(trouble) if !self.is_passing(trouble) => return yes(Reason::APPLYING, not_applied(trouble)),
            _ => {}
        }
        if forming {
            let awaited = self.trouble.as_ref().map(|trouble| trouble.message.clone());
            let message = self.waits_for.clone().or(awaited);
            return yes(Reason::FORMING, message.unwrap_or_else(|| "the group is being formed".to_owned()));
        }
        if let Some((cause, what)) = &self.change {
            let reason = match cause {
                Cause::Scaling => Reason::SCALING,
                Cause::Replacing => Reason::REPLACING_MEMBER,
            };
            return yes(reason, what.clone());
        }
        if let Some((reason, what)) = &self.volume_step {
            return yes(*reason, what.clone());
        }
        if let Some(what) = &self.waits_for {
            return yes(Reason::APPLYING, what.clone());
        }
        if let Some(message) = &self.rollout {
            return yes(Reason::ROLLING_OUT, message.clone());
        }
        match &self.settings {
            Some(settings) if settings.is_awaited => return yes(Reason::ROLLING_OUT, settings.message.clone()),
            Some(settings) if !self.is_passing(settings) => return yes(Reason::APPLYING, not_applied(settings)),
            _ => {}
        }
        if !self.is_group_known && !self.was_converged {
            // What the members still lack of this generation, only their leader can tell.
            return match self.is_any_heard || self.unreachable.is_empty() {
                true => yes(
                    Reason::APPLYING,
                    "what is left to be done for the members is known once one of them leads".to_owned(),
                ),
                false => self.not_asked(ConditionType::PROGRESSING),
            };
        }
        no(Reason::CONVERGED, "everything is as the spec says".to_owned())
    }

    fn degraded(&self) -> Observation {
        let yes = |reason, message: String| Observation::new(ConditionType::DEGRADED, true, reason, message);
        let troubles = || [&self.trouble, &self.settings].into_iter().flatten();
        if let Some((reason, trouble)) = troubles().find_map(|trouble| Some((trouble.person?, trouble))) {
            return yes(reason, trouble.message.clone());
        }
        if let Some(trouble) = troubles().find(|trouble| !trouble.is_awaited && self.troubled_for >= LASTING) {
            return yes(Reason::APPLY_FAILED, not_applied(trouble));
        }
        if let Some(stuck) = &self.stuck {
            return yes(Reason::ROLLOUT_STUCK, self.with_missing(stuck));
        }
        // A lost volume is why its member is missing; other trouble with volumes is less urgent than a missing member.
        if let Some((Reason::VOLUME_LOST, message)) = &self.volume_trouble {
            return yes(Reason::VOLUME_LOST, message.clone());
        }
        if !self.quarantined.is_empty() {
            let damaged = format!(
                "the data of {} is damaged, and the log of the pod says how: such a member is replaced when all other voters are well",
                self.quarantined.join(", ")
            );
            return yes(Reason::QUARANTINED, self.with_missing(&damaged));
        }
        let blocked = told(&self.obstacles);
        if self.formation == Formation::Formed && !self.missing.is_empty() {
            let missing = match self.missing.as_slice() {
                [pod] => format!("{pod} is missing or not ready"),
                pods => format!("{} are missing or not ready", pods.join(", ")),
            };
            let message = if blocked.is_empty() {
                missing
            } else {
                format!("{missing}; {blocked}")
            };
            return yes(Reason::MEMBER_MISSING, message);
        }
        if !blocked.is_empty() {
            return yes(Reason::POD_BLOCKED, blocked);
        }
        if self.formation == Formation::Formed && !self.unreachable.is_empty() {
            return match self.is_any_heard {
                true => yes(Reason::MEMBERS_UNREACHABLE, self.could_not_ask()),
                false => self.not_asked(ConditionType::DEGRADED),
            };
        }
        if let Some((reason, message)) = &self.volume_trouble {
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
        let message = match self.trouble {
            Some(_) => "no member is missing; what is not applied yet is said by Progressing",
            None => "nothing is wrong",
        };
        Observation::new(ConditionType::DEGRADED, false, Reason::HEALTHY, message)
    }

    fn ready(&self, available: &Observation, progressing: &Observation, degraded: &Observation) -> Observation {
        // Degraded gives the same reason whether one member or a majority is missing, so Ready must name the lost quorum.
        let is_about_members = [Reason::MEMBER_MISSING, Reason::QUARANTINED, Reason::VOLUME_LOST].contains(&degraded.reason);
        if available.reason == Reason::QUORUM_LOST && is_about_members {
            let message = format!("{}; {}", degraded.message, available.message);
            return Observation::new(ConditionType::READY, false, Reason::QUORUM_LOST, message);
        }
        // A pause may hide a spec that is not carried out: then the members do not run this generation.
        let behind = self.paused.as_ref().is_some_and(|waiting| !waiting.is_empty());
        let hindrances = [
            (degraded, degraded.status == ConditionStatus::True),
            (progressing, progressing.status == ConditionStatus::True || behind),
            (available, available.status != ConditionStatus::True),
            (progressing, progressing.status == ConditionStatus::Unknown),
            (degraded, degraded.status == ConditionStatus::Unknown),
        ];
        let (status, reason, by) = match hindrances.into_iter().find(|(_, hinders)| *hinders) {
            None => (ConditionStatus::True, Reason::READY, available),
            Some((by, _)) if by.status == ConditionStatus::Unknown => (ConditionStatus::Unknown, by.reason, by),
            Some((by, _)) => (ConditionStatus::False, by.reason, by),
        };
        Observation::new(ConditionType::READY, status, reason, by.message.clone())
    }

    fn with_missing(&self, message: &str) -> String {
        match self.missing.is_empty() {
            true => message.to_owned(),
            false => format!("{message}. Missing or not ready: {}", self.missing.join(", ")),
        }
    }

    /// Whether it may be over in a moment, while everything of this generation has been applied before.
    fn is_passing(&self, trouble: &Trouble) -> bool {
        self.was_converged && trouble.person.is_none() && !trouble.is_awaited && self.troubled_for < GRACE
    }

    fn not_asked(&self, type_: ConditionType) -> Observation {
        Observation::new(type_, ConditionStatus::Unknown, Reason::MEMBERS_UNREACHABLE, self.could_not_ask())
    }

    fn could_not_ask(&self) -> String {
        format!(
            "the operator has no answer from members that may well serve: {}; look at the NetworkPolicies between the operator's namespace and \
             port 9443, and at the Secret {}",
            told(&self.unreachable),
            self.operator_secret
        )
    }
}

impl Trouble {
    fn of(error: &Error) -> Self {
        let person = match error {
            Error::Halted { reason, .. } => Some(*reason),
            Error::NotOwned { .. } => Some(Reason::OBJECT_NOT_OWNED),
            Error::InvalidSpec { .. } => Some(Reason::INVALID_SPEC),
            Error::SecretLost { .. } => Some(Reason::SECRET_LOST),
            _ if error.kind() == Kind::Refused => Some(Reason::APPLY_FAILED),
            _ => None,
        };
        Trouble {
            person,
            is_awaited: error.is_awaited(),
            message: chain(error),
        }
    }
}

/// What waits for the end of a pause.
fn held_back(outcome: &Outcome) -> Vec<String> {
    let mut waiting = outcome.differs.clone();
    match &outcome.step {
        None | Some(Step::Set | Step::Settings | Step::Converged | Step::MarkFormed | Step::Hibernate) => {}
        Some(Step::Rebuild(_)) => waiting.push("spec.rebuild".to_owned()),
        Some(Step::Change(change)) => waiting.push(format!("a change of the members ({})", change.act)),
        Some(Step::Restart(restart)) => waiting.push(restart.to_string()),
        Some(Step::Volumes(act)) => waiting.push(act.to_string()),
        Some(Step::Fence { pod, .. }) => waiting.push(format!("the fence of {pod}")),
        Some(Step::Wait(what)) => waiting.push(what.clone()),
        Some(Step::Intend(_) | Step::Renew(_) | Step::Initialize { .. }) => waiting.push("the formation of the group".to_owned()),
        Some(Step::FormationLost(what)) => waiting.push(what.clone()),
    }
    let troubles = [&outcome.settings, &outcome.trouble].into_iter().flatten();
    waiting.extend(troubles.map(|error| chain(error)));
    waiting
}

/// A member that was not heard, and that may well be there.
fn unreachable(member: &Member) -> Option<Obstacle> {
    if member.lately {
        return None;
    }
    let why = match member.heard() {
        Heard::Report(_) => return None,
        Heard::NotAsked(why) => why,
        Heard::Silent(why) if member.is_pod_ready() => why,
        Heard::Silent(_) => return None,
    };
    Some(Obstacle {
        pod: member.pod.clone(),
        why: why.to_owned(),
    })
}

/// Whether Available has been true and may stay so: an election takes a second.
pub(super) fn is_held(status: &KvClusterStatus, outcome: &Outcome) -> bool {
    is_true(status, ConditionType::AVAILABLE) && outcome.unavailable_for < GRACE
}

fn is_true(status: &KvClusterStatus, type_: ConditionType) -> bool {
    find(&status.conditions, type_).is_some_and(|condition| condition.status == ConditionStatus::True.as_str())
}

fn message(status: &KvClusterStatus, type_: ConditionType) -> String {
    find(&status.conditions, type_).map_or_else(String::new, |condition| condition.message.clone())
}

fn not_applied(trouble: &Trouble) -> String {
    format!("not everything of this spec is applied: {}", trouble.message)
}

/// Pods with the same trouble are named together.
fn told(obstacles: &[Obstacle]) -> String {
    let mut groups: Vec<(Vec<&str>, &str)> = Vec::new();
    for Obstacle { pod, why } in obstacles {
        match groups.iter_mut().find(|(_, known)| known == why) {
            Some((pods, _)) => pods.push(pod),
            None => groups.push((vec![pod], why)),
        }
    }
    let texts: Vec<String> = groups.iter().map(|(pods, why)| format!("{}: {why}", pods.join(", "))).collect();
    texts.join("; ")
}
