//! What to do next about the Raft group: a pure function of what was seen.
//!
//! In: [`PlanInput`]: what status, claims and members say. Out: a [`Step`], by `RULES`. A group is formed once in its life, so the step to form it is
//! taken only when all three agree that it never was. The one exception is data in memory that every member has lost: there another group
//! begins, of members that the first one never knew. Who belongs to a group that runs is decided in [`membership`], and who is restarted in
//! [`restart`], when nothing else is to be done. Absent: clients.

pub mod budget;
pub mod input;
#[cfg(test)]
mod fixtures;
pub mod group;
pub mod membership;
mod migration;
pub mod rebuild;
mod recreate;
pub mod restart;
pub mod rollout;
pub mod trust;
pub mod volumes;

use kvfleet_crds::cluster::Formation;

use self::{
    input::{PlanInput, MemberRef},
    membership::MemberChange,
    restart::Restart,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing.
    Converged,
    /// Write the StatefulSet.
    StatefulSet,
    /// Put the settings that travel through the log.
    Settings,
    /// Take a member out of service, or back into it.
    Fence { pod: String, fenced: bool },
    /// Nothing yet: for people, what is missing.
    Wait(String),
    /// Write down who founds the group and who is told to. Where status says that it was formed before, its data is lost, and that is told.
    RecordIntent(Vec<MemberRef>),
    /// Make the pods of these blank members again: they are to found a group, and an earlier one knows their ids.
    RecreateBlank(Vec<MemberRef>),
    /// Tell the bootstrap member.
    Initialize {
        /// Which of the founders.
        bootstrap: MemberRef,
        founders: Vec<MemberRef>,
    },
    /// Write down that the group runs.
    MarkFormed,
    /// Change the members of the group, or wait for such a change.
    Change(MemberChange),
    /// Restart a member, or wait until one may be.
    Restart(Restart),
    /// Nothing, while the members are stopped on purpose.
    Hibernate,
    /// Rebuild a group that has lost its quorum.
    Rebuild(rebuild::Action),
    /// Expand, replace or delete a volume, leave a cordoned node, or wait for that.
    Volumes(volumes::Action),
    /// A person has to look: for them, what is so and what to do.
    FormationLost(String),
}

impl Step {
    /// Whether nothing is left that time or the operator could do.
    pub fn is_done(&self) -> bool {
        match self {
            Step::Converged | Step::Hibernate => true,
            Step::Volumes(action) => action.is_idle(),
            Step::Restart(restart) => matches!(restart.action, restart::Action::Halt(_)),
            _ => false,
        }
    }
}

/// A rule has a step, or leaves the turn to the next one.
type PlanRule = fn(&PlanInput) -> Option<Step>;

/// In the order of their precedence. What the group gains by comes before what takes a member down.
const RULES: &[PlanRule] = &[
    // During a rebuild there is no quorum to take them, and each attempt would run into its time limit.
    |input| (input.drift.settings && input.rebuild.is_none()).then_some(Step::Settings),
    // Before any pod is deleted: it returns on what the set holds.
    stateful_set,
    // No rule may take stopped members for lost ones.
    |input| input.hibernated.then_some(Step::Hibernate),
    |input| input.rebuild.clone().map(Step::Rebuild),
    |input| restart::recreate(input).map(Step::Restart),
    formation,
    // From here on the group is formed, and a majority has its data.
    |input| input.pending_fence.clone().map(|(pod, fenced)| Step::Fence { pod, fenced }),
    |input| restart::restart_failed(input).map(Step::Restart),
    // Before changes of members, which may wait for room or for a pod whose volume is lost.
    |input| volumes::growth::next(&input.volumes).map(Step::Volumes),
    |input| volumes::loss::next(input).map(Step::Volumes),
    |input| volumes::drain::next(input).map(Step::Volumes),
    |input| change_members(input).map(Step::Change),
    |input| volumes::loss::pending(input).map(Step::Volumes),
    |input| restart::next(input).map(Step::Restart),
    // Nothing waits for a person who is to clear the way for growth.
    |input| membership::blocked(input).map(Step::Change),
    |input| volumes::loss::delete_retired(input).map(Step::Volumes),
    |input| volumes::growth::pending(&input.volumes).map(Step::Volumes),
];

/// The steps of one look. [`Step::Settings`] and [`Step::StatefulSet`] change nothing that later rules rest on; any other step is the last.
pub fn next_steps(input: &PlanInput) -> Vec<Step> {
    let mut steps = Vec::new();
    for step in RULES.iter().filter_map(|rule| rule(input)).chain([Step::Converged]) {
        let is_last = !matches!(step, Step::Settings | Step::StatefulSet);
        steps.push(step);
        if is_last {
            break;
        }
    }
    steps
}

/// The last step of a look.
#[cfg(test)]
pub fn plan(input: &PlanInput) -> Step {
    next_steps(input).pop().unwrap()
}

fn stateful_set(input: &PlanInput) -> Option<Step> {
    if input.set_deleting {
        return Some(Step::Wait(
            "the StatefulSet is being deleted, and is created again when it is gone".to_owned(),
        ));
    }
    input.drift.stateful_set.then_some(Step::StatefulSet)
}

fn formation(input: &PlanInput) -> Option<Step> {
    match input.formation {
        Formation::Pending => Some(pending(input)),
        Formation::Intended => Some(intended(input)),
        Formation::Formed => formed(input),
    }
}

fn change_members(input: &PlanInput) -> Option<MemberChange> {
    membership::next(input, input.group.as_ref()?).filter(|change| !matches!(change.action, membership::Action::Halt(_)))
}

fn pending(input: &PlanInput) -> Step {
    let (blank, in_group, undetermined) = (input.blank(), input.in_group(), input.undetermined());
    if input.has_quorum(&in_group) {
        // The KvCluster was deleted and made again: status went with it, the data stayed.
        return Step::MarkFormed;
    }
    if !undetermined.is_empty() {
        return Step::Wait(format!("waiting to hear from {}", undetermined.join(", ")));
    }
    if !in_group.is_empty() {
        return Step::FormationLost(format!(
            "the data of the group is on {} but not on {}, which leaves no majority: {}",
            pod_names(&in_group),
            pod_names(&blank),
            input.remedy()
        ));
    }
    if !input.formed_claims.is_empty() {
        return Step::FormationLost(format!(
            "the volume claims say that the group was formed, but there is no data on {}: {}",
            pod_names(&blank),
            input.remedy()
        ));
    }
    Step::RecordIntent(blank)
}

fn intended(input: &PlanInput) -> Step {
    let in_group = input.in_group();
    if input.is_majority(in_group.len()) {
        return Step::MarkFormed;
    }
    let is_founder = |member: &MemberRef| input.founders.contains(member);
    if input.in_memory && input.is_all_blank() && !input.blank().iter().all(is_founder) {
        return form_again(input);
    }
    let undetermined = input.undetermined();
    let chosen = input
        .bootstrap
        .and_then(|id| input.founders.iter().find(|founder| founder.id == id));
    let Some(bootstrap) = chosen.filter(|_| input.founders.len() == input.slots.len()) else {
        return stuck(input, "status says that the group was about to be formed but not by whom");
    };
    let unexpected: Vec<MemberRef> = input.blank().into_iter().filter(|member| !is_founder(member)).collect();
    if !unexpected.is_empty() {
        return stuck(
            input,
            &format!("{} lost their volumes while the group was being formed", pod_names(&unexpected)),
        );
    }
    if !in_group.is_empty() {
        // A member is blank until the leader's first entries reach it, which takes as long as names and networks take. Marked formed before
        // that, it would look like one that has lost its data.
        return Step::Wait(format!(
            "{} formed the group; waiting until it has reached a majority",
            pod_names(&in_group)
        ));
    }
    if undetermined.contains(&bootstrap.pod.as_str()) {
        return Step::Wait(format!("waiting to hear from {}, which forms the group", bootstrap.pod));
    }
    Step::Initialize {
        bootstrap: bootstrap.clone(),
        founders: input.founders.clone(),
    }
}

/// A formation that cannot go on. Members that are not heard may be the majority that it had reached, so they are waited for; and only
/// where every member says that it holds nothing is it right to begin again on the same claims.
fn stuck(input: &PlanInput, problem: &str) -> Step {
    let undetermined = input.undetermined();
    if !undetermined.is_empty() {
        return Step::Wait(format!("{problem}: waiting to hear from {}", undetermined.join(", ")));
    }
    let remedy = match input.in_group().is_empty() && input.unreported_claims().is_empty() {
        true => ": delete the KvCluster and its volume claims and apply it again; no member holds data".to_owned(),
        false => format!(": {}", input.remedy()),
    };
    Step::FormationLost(format!("{problem}{remedy}"))
}

/// Every member has lost what it had in memory. One that the group before knows by its id is made again first: a member of that group which
/// still runs somewhere, cut off under a pod that was deleted by force, could claim it by that id for its own entries.
fn form_again(input: &PlanInput) -> Step {
    let founders = input.blank();
    let is_known = |member: &&MemberRef| input.voters.iter().any(|voter| voter.id == member.id);
    let known: Vec<MemberRef> = founders.iter().filter(is_known).cloned().collect();
    if known.is_empty() {
        return Step::RecordIntent(founders);
    }
    // A group runs when most of its voters have its first entries, and an id goes with what its member had. So this cannot be, and no pod may
    // be deleted because of it.
    if input.formation == Formation::Formed && known.len() * 2 > input.voters.len() {
        return Step::Wait(format!("{} have voted, and say that they hold nothing: asking again", pod_names(&known)));
    }
    Step::RecreateBlank(known)
}

fn formed(input: &PlanInput) -> Option<Step> {
    if input.in_memory && input.is_all_blank() {
        return Some(form_again(input));
    }
    let blank = input.blank();
    let lost: Vec<MemberRef> = blank
        .iter()
        .filter(|member| {
            let voter = input.voters.iter().find(|voter| voter.pod == member.pod);
            voter.is_some_and(|voter| voter.id != member.id)
        })
        .cloned()
        .collect();
    // Where no member knows who votes, every place may have had a vote.
    let (lost, total) = match input.voters.len() {
        0 => (blank, input.slots.len()),
        voters => (lost, voters),
    };
    if lost.len() * 2 > total {
        // Pods that went together come back one after the other. Whether anything is left is known when all have.
        let unresponsive = input.unresponsive();
        if input.in_memory && !unresponsive.is_empty() {
            return Some(Step::Wait(format!(
                "{} lost their data: waiting to hear from {}",
                pod_names(&lost),
                unresponsive.join(", ")
            )));
        }
        return Some(Step::FormationLost(format!(
            "{} lost their data, which leaves no majority: {}",
            pod_names(&lost),
            input.remedy()
        )));
    }
    None
}

fn pod_names(members: &[MemberRef]) -> String {
    members.iter().map(|member| member.pod.as_str()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
#[path = "plan/tests.rs"]
mod tests;
