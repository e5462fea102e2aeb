//! What to do next about the Raft group: a pure function of what was seen.
//!
//! In: [`Evidence`]: what status, claims and members say. Out: a [`Step`], by `RULES`. A group is formed once in its life, so the step to form it is
//! taken only when all three agree that it never was. The one exception is data in memory that every member has lost: there another group
//! begins, of members that the first one never knew. Who belongs to a group that runs is decided in [`membership`], and who is restarted in
//! [`restart`], when nothing else is to be done. Absent: clients.

pub mod budget;
pub mod evidence;
#[cfg(test)]
mod fixtures;
pub mod group;
pub mod membership;
mod migration;
pub mod rebuild;
mod remake;
pub mod restart;
pub mod rollout;
pub mod trust;
pub mod volumes;

use kvfleet_crds::cluster::Formation;

use self::{
    evidence::{Evidence, Founder},
    membership::Change,
    restart::Restart,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing.
    Converged,
    /// Write the StatefulSet.
    Set,
    /// Put the settings that travel through the log.
    Settings,
    /// Take a member out of service, or back into it.
    Fence { pod: String, fenced: bool },
    /// Nothing yet: for people, what is missing.
    Wait(String),
    /// Write down who founds the group and who is told to. Where status says that it was formed before, its data is lost, and that is told.
    Intend(Vec<Founder>),
    /// Make the pods of these blank members again: they are to found a group, and an earlier one knows their ids.
    Renew(Vec<Founder>),
    /// Tell the bootstrap member.
    Initialize {
        /// Which of the founders.
        bootstrap: Founder,
        founders: Vec<Founder>,
    },
    /// Write down that the group runs.
    MarkFormed,
    /// Change the members of the group, or wait for such a change.
    Change(Change),
    /// Restart a member, or wait until one may be.
    Restart(Restart),
    /// Nothing, while the members are stopped on purpose.
    Hibernate,
    /// Rebuild a group that has lost its quorum.
    Rebuild(rebuild::Act),
    /// Expand, replace or delete a volume, leave a cordoned node, or wait for that.
    Volumes(volumes::Act),
    /// A person has to look: for them, what is so and what to do.
    FormationLost(String),
}

impl Step {
    /// Whether nothing is left that time or the operator could do.
    pub fn is_done(&self) -> bool {
        match self {
            Step::Converged | Step::Hibernate => true,
            Step::Volumes(act) => act.is_idle(),
            Step::Restart(restart) => matches!(restart.act, restart::Act::Halt(_)),
            _ => false,
        }
    }
}

/// A rule has a step, or leaves the turn to the next one.
type Rule = fn(&Evidence) -> Option<Step>;

/// In the order of their precedence. What the group gains by comes before what takes a member down.
const RULES: &[Rule] = &[
    // During a rebuild there is no quorum to take them, and each attempt would run into its time limit.
    |evidence| (evidence.drift.settings && evidence.rebuild.is_none()).then_some(Step::Settings),
    // Before any pod is deleted: it returns on what the set holds.
    set,
    // No rule may take stopped members for lost ones.
    |evidence| evidence.hibernated.then_some(Step::Hibernate),
    |evidence| evidence.rebuild.clone().map(Step::Rebuild),
    |evidence| restart::remake(evidence).map(Step::Restart),
    formation,
    // From here on the group is formed, and a majority has its data.
    |evidence| evidence.fence_due.clone().map(|(pod, fenced)| Step::Fence { pod, fenced }),
    |evidence| restart::revive(evidence).map(Step::Restart),
    // Before changes of members, which may wait for room or for a pod whose volume is lost.
    |evidence| volumes::growth::next(&evidence.volumes).map(Step::Volumes),
    |evidence| volumes::loss::next(evidence).map(Step::Volumes),
    |evidence| volumes::drain::next(evidence).map(Step::Volumes),
    |evidence| members(evidence).map(Step::Change),
    |evidence| volumes::loss::awaited(evidence).map(Step::Volumes),
    |evidence| restart::next(evidence).map(Step::Restart),
    // Nothing waits for a person who is to clear the way for growth.
    |evidence| membership::blocked(evidence).map(Step::Change),
    |evidence| volumes::loss::retired(evidence).map(Step::Volumes),
    |evidence| volumes::growth::awaited(&evidence.volumes).map(Step::Volumes),
];

/// The steps of one look. [`Step::Settings`] and [`Step::Set`] change nothing that later rules rest on; any other step is the last.
pub fn pass(evidence: &Evidence) -> Vec<Step> {
    let mut steps = Vec::new();
    for step in RULES.iter().filter_map(|rule| rule(evidence)).chain([Step::Converged]) {
        let is_last = !matches!(step, Step::Settings | Step::Set);
        steps.push(step);
        if is_last {
            break;
        }
    }
    steps
}

/// The last step of a look.
#[cfg(test)]
pub fn plan(evidence: &Evidence) -> Step {
    pass(evidence).pop().unwrap()
}

fn set(evidence: &Evidence) -> Option<Step> {
    if evidence.set_going {
        return Some(Step::Wait(
            "the StatefulSet is being deleted, and is created again when it is gone".to_owned(),
        ));
    }
    evidence.drift.set.then_some(Step::Set)
}

fn formation(evidence: &Evidence) -> Option<Step> {
    match evidence.formation {
        Formation::Pending => Some(pending(evidence)),
        Formation::Intended => Some(intended(evidence)),
        Formation::Formed => formed(evidence),
    }
}

fn members(evidence: &Evidence) -> Option<Change> {
    membership::next(evidence, evidence.group.as_ref()?).filter(|change| !matches!(change.act, membership::Act::Halt(_)))
}

fn pending(evidence: &Evidence) -> Step {
    let (blank, in_group, silent) = (evidence.blank(), evidence.in_group(), evidence.silent());
    if evidence.has_quorum(&in_group) {
        // The KvCluster was deleted and made again: status went with it, the data stayed.
        return Step::MarkFormed;
    }
    if !silent.is_empty() {
        return Step::Wait(format!("waiting to hear from {}", silent.join(", ")));
    }
    if !in_group.is_empty() {
        return Step::FormationLost(format!(
            "the data of the group is on {} but not on {}, which leaves no majority: {}",
            pods(&in_group),
            pods(&blank),
            evidence.remedy()
        ));
    }
    if !evidence.formed_claims.is_empty() {
        return Step::FormationLost(format!(
            "the volume claims say that the group was formed, but there is no data on {}: {}",
            pods(&blank),
            evidence.remedy()
        ));
    }
    Step::Intend(blank)
}

fn intended(evidence: &Evidence) -> Step {
    let in_group = evidence.in_group();
    if evidence.is_majority(in_group.len()) {
        return Step::MarkFormed;
    }
    let is_chosen = |member: &Founder| evidence.chosen.contains(member);
    if evidence.in_memory && evidence.is_all_blank() && !evidence.blank().iter().all(is_chosen) {
        return begin_again(evidence);
    }
    let silent = evidence.silent();
    let chosen = evidence
        .bootstrap
        .and_then(|id| evidence.chosen.iter().find(|founder| founder.id == id));
    let Some(bootstrap) = chosen.filter(|_| evidence.chosen.len() == evidence.places.len()) else {
        return stuck(evidence, "status says that the group was about to be formed but not by whom");
    };
    let strangers: Vec<Founder> = evidence.blank().into_iter().filter(|member| !is_chosen(member)).collect();
    if !strangers.is_empty() {
        return stuck(
            evidence,
            &format!("{} lost their volumes while the group was being formed", pods(&strangers)),
        );
    }
    if !in_group.is_empty() {
        // A member is blank until the leader's first entries reach it, which takes as long as names and networks take. Marked formed before
        // that, it would look like one that has lost its data.
        return Step::Wait(format!(
            "{} formed the group; waiting until it has reached a majority",
            pods(&in_group)
        ));
    }
    if silent.contains(&bootstrap.pod.as_str()) {
        return Step::Wait(format!("waiting to hear from {}, which forms the group", bootstrap.pod));
    }
    Step::Initialize {
        bootstrap: bootstrap.clone(),
        founders: evidence.chosen.clone(),
    }
}

/// A formation that cannot go on. Members that are not heard may be the majority that it had reached, so they are waited for; and only
/// where every member says that it holds nothing is it right to begin again on the same claims.
fn stuck(evidence: &Evidence, what: &str) -> Step {
    let silent = evidence.silent();
    if !silent.is_empty() {
        return Step::Wait(format!("{what}: waiting to hear from {}", silent.join(", ")));
    }
    let remedy = match evidence.in_group().is_empty() && evidence.unheard_claims().is_empty() {
        true => ": delete the KvCluster and its volume claims and apply it again; no member holds data".to_owned(),
        false => format!(": {}", evidence.remedy()),
    };
    Step::FormationLost(format!("{what}{remedy}"))
}

/// Every member has lost what it had in memory. One that the group before knows by its id is made again first: a member of that group which
/// still runs somewhere, cut off under a pod that was deleted by force, could claim it by that id for its own entries.
fn begin_again(evidence: &Evidence) -> Step {
    let founders = evidence.blank();
    let is_known = |member: &&Founder| evidence.voters.iter().any(|voter| voter.id == member.id);
    let known: Vec<Founder> = founders.iter().filter(is_known).cloned().collect();
    if known.is_empty() {
        return Step::Intend(founders);
    }
    // A group runs when most of its voters have its first entries, and an id goes with what its member had. So this cannot be, and no pod may
    // be deleted because of it.
    if evidence.formation == Formation::Formed && known.len() * 2 > evidence.voters.len() {
        return Step::Wait(format!("{} have voted, and say that they hold nothing: asking again", pods(&known)));
    }
    Step::Renew(known)
}

fn formed(evidence: &Evidence) -> Option<Step> {
    if evidence.in_memory && evidence.is_all_blank() {
        return Some(begin_again(evidence));
    }
    let blank = evidence.blank();
    let lost: Vec<Founder> = blank
        .iter()
        .filter(|member| {
            let voter = evidence.voters.iter().find(|voter| voter.pod == member.pod);
            voter.is_some_and(|voter| voter.id != member.id)
        })
        .cloned()
        .collect();
    // Where no member knows who votes, every place may have had a vote.
    let (lost, of) = match evidence.voters.len() {
        0 => (blank, evidence.places.len()),
        voters => (lost, voters),
    };
    if lost.len() * 2 > of {
        // Pods that went together come back one after the other. Whether anything is left is known when all have.
        let awaited = evidence.awaited();
        if evidence.in_memory && !awaited.is_empty() {
            return Some(Step::Wait(format!(
                "{} lost their data: waiting to hear from {}",
                pods(&lost),
                awaited.join(", ")
            )));
        }
        return Some(Step::FormationLost(format!(
            "{} lost their data, which leaves no majority: {}",
            pods(&lost),
            evidence.remedy()
        )));
    }
    None
}

fn pods(members: &[Founder]) -> String {
    members.iter().map(|member| member.pod.as_str()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
#[path = "plan/tests.rs"]
mod tests;
