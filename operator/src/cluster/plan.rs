//! The plan: a pure function from a [`PlanInput`] to the next [`Step`], defined by `RULES`.
//!
//! A group is formed only once, so formation starts only if status, the PVCs and the members all agree that it has never happened. The
//! exception is in-memory data that every member has lost: then a new group is formed, from member ids that the old one never knew.
//! [`membership`] decides who belongs to a formed group, and [`restart`] decides which pod is restarted when nothing else is pending.

pub mod budget;
#[cfg(test)]
mod fixtures;
pub mod group;
pub mod input;
pub mod membership;
pub mod rebuild;
mod recreate;
pub mod restart;
pub mod rollout;
mod startup;
pub mod switchover;
pub mod tls;
pub mod trust;
pub mod volumes;

use kvfleet_crds::cluster::Formation;

use self::{
    input::{MemberRef, PlanInput},
    membership::MemberChange,
    restart::Restart,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing to do.
    Converged,
    /// Write the StatefulSet.
    StatefulSet,
    /// Write the settings that are replicated through the Raft log.
    Settings,
    /// Take a member out of service, or return it to service.
    Fence { pod: String, fenced: bool },
    /// Transfer leadership, as `maintenance.switchover` requests.
    Switchover(switchover::Transfer),
    /// Wait. Holds the reason, for status.
    Wait(String),
    /// Record the founders and the bootstrap member in status. If the group was formed before, also report that its data is lost.
    RecordIntent(Vec<MemberRef>),
    /// Recreate the pods of these blank founders, because an earlier group knows their ids.
    RecreateBlank(Vec<MemberRef>),
    /// Send the bootstrap member the request to form the group.
    Initialize {
        /// One of the founders.
        bootstrap: MemberRef,
        founders: Vec<MemberRef>,
    },
    /// Record that the group is formed.
    MarkFormed,
    /// Change the membership, or wait for such a change.
    Change(MemberChange),
    /// Restart a member, or wait until that is allowed.
    Restart(Restart),
    /// Nothing to do while the members are stopped on purpose.
    Hibernate,
    /// Rebuild a group that has lost its quorum.
    Rebuild(rebuild::Action),
    /// Expand, replace or delete a volume, move off a cordoned node, or wait for one of these.
    Volumes(volumes::Action),
    /// Manual intervention is required. Holds the problem and the remedy, for status.
    FormationLost(String),
}

impl Step {
    /// Whether nothing is left that the operator could do, or that would finish soon.
    pub fn is_done(&self) -> bool {
        match self {
            Step::Converged | Step::Hibernate => true,
            Step::Volumes(action) => action.is_idle(),
            Step::Restart(restart) => matches!(restart.action, restart::Action::Halt(_)),
            _ => false,
        }
    }
}

/// A rule returns a step, or `None` to defer to the next rule.
type PlanRule = fn(&PlanInput) -> Option<Step>;

/// The rules in order of precedence. Steps that strengthen the group come before steps that take a member down.
const RULES: &[PlanRule] = &[
    // During a rebuild there is no quorum to accept settings, and each attempt would time out.
    |input| (input.drift.settings && input.rebuild.is_none()).then_some(Step::Settings),
    // Precedes a scale-up, so that the new members get the new class.
    |input| volumes::classes::prepare(input).map(Step::Volumes),
    // Precedes any pod deletion, because the pod is recreated from the StatefulSet's template.
    stateful_set,
    // No later rule may mistake stopped members for lost ones.
    |input| input.hibernated.then_some(Step::Hibernate),
    |input| input.rebuild.clone().map(Step::Rebuild),
    |input| restart::recreate(input).map(Step::Restart),
    formation,
    // From here on the group is formed, and a majority has its data.
    |input| input.pending_fence.clone().map(|(pod, fenced)| Step::Fence { pod, fenced }),
    // Takes no member down, and must not queue behind a rule that waits.
    |input| input.switchover.clone().map(Step::Switchover),
    |input| restart::restart_failed(input).map(Step::Restart),
    // Precedes membership changes, which may wait for disk space or for a pod whose volume is lost.
    |input| volumes::growth::next(&input.volumes).map(Step::Volumes),
    |input| volumes::loss::next(input).map(Step::Volumes),
    |input| volumes::drain::next(input).map(Step::Volumes),
    |input| change_members(input).map(Step::Change),
    |input| volumes::loss::pending(input).map(Step::Volumes),
    |input| volumes::classes::before_rollout(input).map(Step::Volumes),
    |input| restart::next(input).map(Step::Restart),
    // Comes late, so that a scale-up that needs manual intervention blocks nothing else.
    |input| membership::blocked(input).map(Step::Change),
    |input| volumes::loss::delete_retired(input).map(Step::Volumes),
    |input| volumes::classes::next(input).map(Step::Volumes),
    |input| volumes::growth::pending(&input.volumes).map(Step::Volumes),
];

/// Returns the steps of one reconcile. [`Step::Settings`] and [`Step::StatefulSet`] change nothing that later rules depend on. Any other
/// step is the last.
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

/// Returns the last step of a reconcile.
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
    let blank = input.blank();
    let in_group = input.in_group();
    let undetermined = input.undetermined();
    if input.has_quorum(&in_group) {
        // The KvCluster was recreated: its status is lost, but the data remains.
        return Step::MarkFormed;
    }
    if !undetermined.is_empty() {
        return Step::Wait(format!("waiting for a response from {}", undetermined.join(", ")));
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
            "the volume claims show that the group was formed, but there is no data on {}: {}",
            pod_names(&blank),
            input.remedy()
        ));
    }
    input.formation_blocker.clone().map_or(Step::RecordIntent(blank), Step::Wait)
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
        return stuck(input, "status records that the group was about to be formed, but not by whom");
    };
    let unexpected: Vec<MemberRef> = input.blank().into_iter().filter(|member| !is_founder(member)).collect();
    if !unexpected.is_empty() {
        return stuck(
            input,
            &format!("{} lost their volumes while the group was being formed", pod_names(&unexpected)),
        );
    }
    if !in_group.is_empty() {
        // A member is blank until the leader's first entries reach it, which depends on DNS and the network. If the group were marked as
        // formed earlier, that member would appear to have lost its data.
        return Step::Wait(format!(
            "{} formed the group; waiting until it has reached a majority",
            pod_names(&in_group)
        ));
    }
    if undetermined.contains(&bootstrap.pod.as_str()) {
        return Step::Wait(format!("waiting for a response from {}, which forms the group", bootstrap.pod));
    }
    Step::Initialize {
        bootstrap: bootstrap.clone(),
        founders: input.founders.clone(),
    }
}

/// Handles a formation that cannot continue. Unresponsive members are waited for, because they may be a majority of the new group. Starting
/// over is advised only if every member reports that it is blank.
fn stuck(input: &PlanInput, problem: &str) -> Step {
    let undetermined = input.undetermined();
    if !undetermined.is_empty() {
        return Step::Wait(format!("{problem}: waiting for a response from {}", undetermined.join(", ")));
    }
    let remedy = if input.in_group().is_empty() && input.unreported_claims().is_empty() {
        ": delete the KvCluster and its volume claims and apply it again; no member holds data".to_owned()
    } else {
        format!(": {}", input.remedy())
    };
    Step::FormationLost(format!("{problem}{remedy}"))
}

/// Forms a new group after every member has lost its in-memory data. A member whose id the old group knows is recreated first: an old
/// member that still runs somewhere, partitioned and with its pod force-deleted, could otherwise replicate its own entries to that id.
fn form_again(input: &PlanInput) -> Step {
    let founders = input.blank();
    let is_known = |member: &&MemberRef| input.voters.iter().any(|voter| voter.id == member.id);
    let known: Vec<MemberRef> = founders.iter().filter(is_known).cloned().collect();
    if known.is_empty() {
        return Step::RecordIntent(founders);
    }
    // A formed group has its first entries on a majority of voters, and a member loses its id together with its data. So this state should
    // be impossible, and must not cause a pod deletion.
    if input.formation == Formation::Formed && known.len() * 2 > input.voters.len() {
        return Step::Wait(format!(
            "{} have voted, but report that they are blank: checking again",
            pod_names(&known)
        ));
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
    // If no member knows the voters, assume that every slot had one.
    let (lost, total) = match input.voters.len() {
        0 => (blank, input.slots.len()),
        voters => (lost, voters),
    };
    if lost.len() * 2 > total {
        // Pods that failed together return one by one. Whether any data is left is known only when all have returned.
        let unresponsive = input.unresponsive();
        if input.in_memory && !unresponsive.is_empty() {
            return Some(Step::Wait(format!(
                "{} lost their data: waiting for a response from {}",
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
mod tests;
