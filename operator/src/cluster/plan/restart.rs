//! Which pod is restarted next, so that every member runs the present spec.
//!
//! In: [`Evidence`] of a group that needs no other change. Out: a [`Restart`], or none. One pod at a time, as the [`Budget`] allows: a
//! spec that does not work stops at its first pod. The primary goes last, after it has handed over. Absent: what becomes of a template that
//! fails ([`super::rollout`]).

use std::fmt;

use kvfleet_api::admin::MemberState;

use super::{
    budget::{Blocked, Budget},
    evidence::{Evidence, Place},
};

/// A rolling restart that is not at its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restart {
    pub act: Act,
    /// The pods that are still to be restarted, beside the one that the act is about.
    pub others: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// None yet: for people, what is missing.
    Wait(String),
    /// None before a person has acted or the window opens: for people, what is so and what to do.
    Halt(String),
    /// The pod goes, if nothing else takes a member away at the same time.
    Evict(String),
    /// The pod goes in any case: its member is down, and the present spec may mend that.
    Delete(String),
    /// The primary lets another member lead.
    HandOver(String),
    /// These pods hold nothing and did not come up: they are made again from the set's template.
    Remake(Vec<String>),
}

impl fmt::Display for Restart {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.act {
            Act::Wait(what) | Act::Halt(what) => formatter.write_str(what)?,
            Act::Evict(pod) | Act::Delete(pod) => write!(formatter, "restarting {pod}")?,
            Act::HandOver(pod) => write!(formatter, "{pod} hands over its leadership")?,
            Act::Remake(pods) => write!(formatter, "recreating {}, which did not come up", pods.join(", "))?,
        }
        match self.others.is_empty() {
            true => Ok(()),
            false => write!(formatter, "; still to be restarted: {}", self.others.join(", ")),
        }
    }
}

/// Pods that no edit of the spec would reach otherwise.
pub(super) fn remake(evidence: &Evidence) -> Option<Restart> {
    let mut pods = evidence.expendable.clone();
    pods.retain(|pod| !evidence.volumes.goes_with(pod));
    pods.retain(|pod| !evidence.fenced.contains(pod));
    (!pods.is_empty()).then(|| Restart {
        act: Act::Remake(pods),
        others: Vec::new(),
    })
}

/// An outdated pod that is down, which the present spec may mend. A change of members may be waiting for it.
pub(super) fn revive(evidence: &Evidence) -> Option<Restart> {
    if evidence.no_restart.is_some() {
        return None;
    }
    // Not before the last one that was restarted so runs: it may fit on no node. What a pod has in memory goes with it, and may be what a majority
    // needs.
    let present_run = evidence
        .places
        .iter()
        .all(|place| place.is(|run| !run.going && (run.outdated || run.running)));
    let keeps_data = |place: &&Place| !evidence.volumes.goes_with(&place.pod);
    let blocked = outdated(evidence)
        .filter(keeps_data)
        .filter(|place| !evidence.fenced.contains(&place.pod))
        .find(|place| place.heard.is_none() && place.is(|run| run.blocked));
    if let Some(place) = blocked.filter(|_| present_run && !evidence.in_memory) {
        return Some(with_others(evidence, Act::Delete(place.pod.clone())));
    }
    let members = &evidence.group.as_ref()?.members;
    let is_cut_off = |place: &Place| {
        let is_own = |id| place.heard.is_none_or(|heard| heard == (id, MemberState::Member));
        members
            .iter()
            .any(|member| member.pod == place.pod && !member.heard && is_own(member.id))
    };
    let budget = Budget::of(evidence);
    let mut down = outdated(evidence)
        .filter(keeps_data)
        .filter(|place| place.is(|run| !run.ready && !run.going) && is_cut_off(place));
    let place = down.find(|place| budget.may_lose(&place.pod).is_ok())?;
    Some(with_others(evidence, Act::Delete(place.pod.clone())))
}

/// Decides. None: every pod is as the spec says.
pub(super) fn next(evidence: &Evidence) -> Option<Restart> {
    let restarts = |place: &Place| evidence.restarting.as_ref() == Some(&place.pod);
    let leads = |place: &Place| evidence.leader.as_ref() == Some(&place.pod);
    // One that is on record and still there was not evicted after all; one that is not ready would keep all others waiting.
    let next = outdated(evidence)
        .rev()
        .min_by_key(|place| (!restarts(place), place.is(|run| run.ready && !run.going), leads(place)));
    let act = match (&evidence.restarting, &evidence.no_restart) {
        (Some(pod), _) if !next.is_some_and(restarts) => Act::Wait(format!("{pod} restarts")),
        (_, Some(why)) => Act::Halt(why.clone()),
        (_, None) => take_down(evidence, next?),
    };
    Some(with_others(evidence, act))
}

fn take_down(evidence: &Evidence, place: &Place) -> Act {
    let pod = place.pod.clone();
    if place.is(|run| run.going) {
        return Act::Wait(format!("{pod} restarts"));
    }
    if let Err(blocked) = Budget::of(evidence).may_lose(&pod) {
        let why = format!("the restart of members waits {blocked}");
        return if matches!(blocked, Blocked::Fenced(_)) {
            Act::Halt(why)
        } else {
            Act::Wait(why)
        };
    }
    let is_alone = evidence.group.as_ref().is_some_and(|group| group.voters().count() == 1);
    if evidence.in_memory && is_alone {
        return Act::Halt(format!(
            "{pod} runs an earlier spec and has the only copy of the data, in memory: add members first, or delete the pod to give the data up"
        ));
    }
    match evidence.leader.as_ref() == Some(&pod) && !is_alone {
        true => Act::HandOver(pod),
        false => Act::Evict(pod),
    }
}

fn outdated(evidence: &Evidence) -> impl DoubleEndedIterator<Item = &Place> {
    evidence.places.iter().filter(|place| place.is(|run| run.outdated))
}

fn with_others(evidence: &Evidence, act: Act) -> Restart {
    let chosen = match &act {
        Act::Evict(pod) | Act::Delete(pod) | Act::HandOver(pod) => Some(pod),
        Act::Wait(_) | Act::Halt(_) | Act::Remake(_) => evidence.restarting.as_ref(),
    };
    let others = outdated(evidence).map(|place| place.pod.clone());
    Restart {
        others: others.filter(|pod| Some(pod) != chosen).collect(),
        act,
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::cluster::Formation;

    use super::*;
    use crate::cluster::plan::{
        evidence::Run,
        fixtures::{self, member},
        group::Group,
    };

    const GOOD: Run = Run {
        outdated: false,
        ready: true,
        running: true,
        blocked: false,
        going: false,
    };
    const OLD: Run = Run { outdated: true, ..GOOD };
    const DOWN: Run = Run { ready: false, ..GOOD };

    /// Members that all are well and follow `p1`, in pods like these.
    fn seen(runs: &[Run]) -> Evidence {
        let ids = 1..=runs.len() as u64;
        let heard: Vec<_> = ids.clone().map(|id| Some((id, MemberState::Member))).collect();
        let mut evidence = fixtures::evidence(Formation::Formed, &heard);
        for (place, run) in evidence.places.iter_mut().zip(runs) {
            place.run = Some(*run);
        }
        let members = ids.map(|id| member(id as u32 - 1, id, true)).collect();
        evidence.group = Some(Group { members, running: None });
        evidence.leader = Some("p1".to_owned());
        evidence
    }

    fn act(evidence: &Evidence) -> Option<Act> {
        revive(evidence).or_else(|| next(evidence)).map(|restart| restart.act)
    }

    fn evict(pod: &str) -> Option<Act> {
        Some(Act::Evict(pod.to_owned()))
    }

    fn waits(evidence: &Evidence, on: &str) {
        let told = act(evidence).unwrap();
        assert!(matches!(&told, Act::Wait(what) if what.contains(on)), "{told:?}");
    }

    #[test]
    fn followers_go_one_after_the_other_and_the_primary_last() {
        assert_eq!(act(&seen(&[GOOD; 3])), None);
        assert_eq!(act(&seen(&[OLD, OLD, OLD])), evict("p2"));
        assert_eq!(act(&seen(&[OLD, OLD, GOOD])), evict("p0"));
        assert_eq!(act(&seen(&[GOOD, OLD, GOOD])), Some(Act::HandOver("p1".to_owned())));
        assert_eq!(act(&seen(&[OLD])), evict("p0"), "one that is alone goes, too");
        let told = next(&seen(&[OLD, OLD, OLD])).unwrap().to_string();
        assert_eq!(told, "restarting p2; still to be restarted: p0, p1");
    }

    /// A spec that does not work stops at its first pod.
    #[test]
    fn no_member_goes_while_another_is_missing() {
        waits(&seen(&[OLD, OLD, DOWN]), "p2 is ready");
        waits(&seen(&[OLD, OLD, Run { going: true, ..GOOD }]), "p2 is ready");
        let mut evidence = seen(&[OLD, OLD, GOOD]);
        evidence.restarting = Some("p2".to_owned());
        waits(&evidence, "p2 restarts");
        evidence = seen(&[OLD, OLD, GOOD]);
        evidence.places[2].run = None;
        waits(&evidence, "p2 is ready");
        for (heard, caught_up) in [(false, true), (true, false)] {
            evidence = seen(&[OLD, OLD, GOOD]);
            let behind = &mut evidence.group.as_mut().unwrap().members[2];
            (behind.heard, behind.caught_up) = (heard, caught_up);
            waits(&evidence, "p2 has caught up");
        }
        evidence = seen(&[OLD, OLD, GOOD]);
        evidence.leader = None;
        waits(&evidence, "primary");
    }

    #[test]
    fn a_restart_ends_with_the_last_pod_ready() {
        let mut evidence = seen(&[GOOD, DOWN, GOOD]);
        assert_eq!(act(&evidence), None, "that is no restart");
        evidence.restarting = Some("p1".to_owned());
        waits(&evidence, "p1 restarts");
    }

    /// More memory for members that end for want of it must reach them.
    #[test]
    fn a_process_that_ends_again_and_again_gets_the_present_spec_at_once() {
        let failing = Run {
            blocked: true,
            running: false,
            ..DOWN
        };
        let old = Run { outdated: true, ..failing };
        let silent = |runs: &[Run]| {
            let mut evidence = seen(runs);
            for place in evidence.places.iter_mut().filter(|place| place.is(|run| run.blocked)) {
                place.heard = None;
            }
            evidence
        };
        // All end so, and none is ready: the first with the present spec runs, and waits for a quorum.
        let mut evidence = silent(&[old, old, DOWN]);
        assert_eq!(act(&evidence), Some(Act::Delete("p0".to_owned())));
        evidence.in_memory = true;
        waits(&evidence, "p1 is ready");
        // The present spec does not start either.
        waits(&silent(&[OLD, old, failing]), "p2 is ready");
        // Something beside the member fails, which answers itself.
        assert_eq!(act(&seen(&[old, OLD, GOOD])), evict("p0"));
        waits(&seen(&[old, OLD, DOWN]), "p2 is ready");
    }

    #[test]
    fn the_only_copy_in_memory_is_a_persons_to_give_up() {
        let mut evidence = seen(&[OLD]);
        evidence.in_memory = true;
        assert!(matches!(act(&evidence), Some(Act::Halt(what)) if what.contains("only copy")));
    }
}
