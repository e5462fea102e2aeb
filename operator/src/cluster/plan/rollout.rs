//! Tracks the progress of a rollout in status, and chooses the StatefulSet's pod template.
//!
//! A lost pod is recreated from that template, so the StatefulSet falls back to the last good one while the desired one has failed, is
//! slow to start or is not due yet. [`super::restart`] chooses the pod to restart.

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kvfleet_api::admin::MemberState;
use kvfleet_crds::{
    cluster::{KnownImage, RestartStatus, Rollout, StuckStatus, Template},
    conditions::PROGRESS_DEADLINE_SECONDS,
};

use super::{
    group::GroupView,
    startup::{BLOCKED_TIMEOUT_SECONDS, START_TIMEOUT_SECONDS, age, has_lost_quorum, has_missed_deadline, platform_wait},
};
use crate::cluster::observe::{
    Member, Observed, PodInfo,
    blockers::PodBlocker,
    pod_state::PodState,
    pods::{is_outdated, template_image},
    volumes::Volumes,
};
use crate::cluster::shard::shard;
use crate::cluster::window::Window;

/// Time within which an eviction becomes visible, or the StatefulSet creates a pod, unless the request is rejected.
const REQUEST_TIMEOUT_SECONDS: i64 = 30;
/// A restarted member that is still unready after this time counts as missing.
const RESTART_TIMEOUT_SECONDS: i64 = 120;
const MAX_KNOWN_IMAGES: usize = 4;

/// Returns the rollout state that status records.
pub fn recorded(observed: &Observed) -> Option<&Rollout> {
    shard(&observed.status)?.rollout.as_ref()
}

/// Returns the reason why the rollout of this generation has stopped, if it has.
pub fn stuck(observed: &Observed) -> Option<&StuckStatus> {
    let stuck = recorded(observed)?.stuck.as_ref();
    stuck.filter(|stuck| Some(stuck.generation) == observed.cluster.metadata.generation)
}

/// Describes a stuck rollout and its remedy, for status.
pub fn stuck_message(observed: &Observed) -> Option<String> {
    let Some(StuckStatus { pod, cause, hash, .. }) = stuck(observed) else {
        let cause = observed.infra.pod_rejection.as_ref()?;
        return Some(format!(
            "no member is restarted, because Kubernetes would reject its new pod: {cause}"
        ));
    };
    let Some(pod) = pod else { return Some(cause.clone()) };
    let cause = cause.trim_end_matches('.');
    let fallback_hint = fallback(observed, hash).map_or("", |_| ", and a lost pod is recreated from the last good template");
    Some(format!(
        "the rollout stopped at {pod}: {cause}. No other member is restarted{fallback_hint}. Correct the spec, or set \
         spec.maintenance.restartedAt to try again"
    ))
}

/// Returns the reason why no restart may begin, for status.
pub(super) fn hold_reason(observed: &Observed, hash: &str) -> Option<String> {
    let failure = stuck_message(observed).or_else(|| wait_for_platform(observed, hash));
    let may_wait = has_outdated(observed, hash) && !needs_fix(observed, hash);
    if failure.is_some() || !may_wait {
        return failure;
    }
    wait_for_turn(observed).map(|wait| format!("the rollout waits {wait}"))
}

/// Returns what a planned restart has to wait for. The text completes "… waits ".
///
/// Shards take turns, so that a broken template costs only one member of the cluster.
pub(super) fn wait_for_turn(observed: &Observed) -> Option<String> {
    if let Some(earlier) = observed.siblings.iter().find(|other| other.is_rolling) {
        return Some(format!("until shard {} has finished its rollout", earlier.shard));
    }
    let window = observed.cluster.spec.maintenance.window.as_ref()?;
    if !is_window_closed(observed) {
        return None;
    }
    let schedule = &window.schedule;
    let zone = window.time_zone.as_deref().unwrap_or("UTC");
    let next = Window::parse(window).ok().and_then(|window| window.next_opening(observed.now));
    let opens = next.map(|next| format!(", which opens at {next}")).unwrap_or_default();
    Some(format!(
        "for spec.maintenance.window ({schedule}, {zone}){opens}: remove the field to restart now"
    ))
}

/// Describes a pod of an unproven template that is slow to start. It may never start, so no other pod gets that template meanwhile.
fn wait_for_platform(observed: &Observed, hash: &str) -> Option<String> {
    recorded(observed)?.last_good.as_ref().filter(|good| good.hash != hash)?;
    let waited = |member: &Member| platform_wait(observed, pod_with_hash(member, hash)?);
    let slow = observed
        .members
        .iter()
        .find(|member| waited(member) >= Some(BLOCKED_TIMEOUT_SECONDS))?;
    Some(format!("the rollout waits until {} has a node, its volume and its image", slow.pod))
}

/// Whether an outdated member is crashing, or is quarantined while no outdated member serves. Its restart costs nothing and comes first, so
/// it waits for neither earlier shards nor the window. A pod that never ran does not count: it may only be waiting for a drained node.
fn needs_fix(observed: &Observed, hash: &str) -> bool {
    let fenced = &observed.cluster.spec.maintenance.fenced_members;
    let crashes = |pod: &PodInfo| matches!(pod.state, PodState::Blocked(_)) && !pod.ready && !pod.never_ran && !pod.deleting;
    let mut pods = observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    let outdated_pod_serves = pods.any(|pod| pod.ready && is_outdated(observed, pod, hash));
    let is_down = |member: &Member, pod: &PodInfo| match &member.report {
        None => crashes(pod),
        Some(report) => report.state == MemberState::Quarantined && !outdated_pod_serves,
    };
    let mut members = observed.members.iter().filter(|member| !fenced.contains(&member.pod));
    members.any(|member| {
        member
            .pod_info
            .as_ref()
            .is_some_and(|pod| is_down(member, pod) && is_outdated(observed, pod, hash))
    })
}

/// Whether the rollout is unfinished, so that later shards must wait.
pub fn is_rolling(observed: &Observed, hash: &str) -> bool {
    let is_restarting = recorded(observed).is_some_and(|rollout| rollout.restarting.is_some());
    is_restarting || stuck(observed).is_some() || has_outdated(observed, hash)
}

pub fn has_outdated(observed: &Observed, hash: &str) -> bool {
    let mut pods = observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    pods.any(|pod| is_outdated(observed, pod, hash))
}

fn is_window_closed(observed: &Observed) -> bool {
    let window = observed.cluster.spec.maintenance.window.as_ref();
    window.is_some_and(|window| !Window::parse(window).is_ok_and(|window| window.is_open(observed.now)))
}

/// Returns the last good template, if the StatefulSet must use it instead of the one with this hash.
pub fn fallback<'a>(observed: &'a Observed, hash: &str) -> Option<&'a Template> {
    let rollout = recorded(observed)?;
    let last_good = rollout.last_good.as_ref().filter(|good| good.hash != hash)?;
    let has_begun = rollout.restarting.is_some() || observed.members.iter().any(|member| pod_with_hash(member, hash).is_some());
    let is_later_shard = observed.siblings.iter().any(|other| other.is_rolling) && has_outdated(observed, hash);
    let waits = (is_window_closed(observed) || is_later_shard) && !needs_fix(observed, hash);
    let has_failed = stuck(observed).is_some() || observed.infra.pod_rejection.is_some();
    (has_failed || wait_for_platform(observed, hash).is_some() || (!has_begun && waits)).then_some(last_good)
}

/// Returns the rollout state after this reconcile. `blockers` provide the cause of a failure.
pub fn advance(observed: &Observed, desired: &Template, blockers: &[PodBlocker]) -> Rollout {
    let mut rollout = recorded(observed).cloned().unwrap_or_default();
    let hash = desired.hash.as_str();
    let is_up = |member: &Member| pod_with_hash(member, hash).is_some_and(|pod| pod.ready) && member.report.is_some();

    rollout.restarting = rollout
        .restarting
        .take()
        .and_then(|restarting| track_restart(observed, restarting, hash));

    // The rollout is complete once every member runs the desired template and responds.
    if !observed.members.is_empty() && observed.members.iter().all(is_up) {
        record_image(observed, &desired.image, &mut rollout.images);
        rollout.last_good = Some(desired.clone());
        rollout.stuck = None;
        return rollout;
    }

    // A template whose image is rejected cannot serve as the fallback.
    rollout
        .last_good
        .take_if(|good| rejection(observed, &rollout.images, &good.image).is_some());

    let has_recovered = |stuck: &StuckStatus| stuck.pod.as_ref().and_then(|pod| member(observed, pod)).is_some_and(is_up);
    let current = stuck(observed).filter(|stuck| stuck.hash == hash && !has_recovered(stuck));
    if let Some(earlier) = rollout
        .stuck
        .as_ref()
        .filter(|earlier| stuck(observed).is_none() && earlier.hash == hash && !has_recovered(earlier))
    {
        let failed = earlier
            .pod
            .as_deref()
            .filter(|pod| member(observed, pod).is_some_and(|member| !member.is_pod_ready()));
        rollout.restarting = rollout.restarting.or_else(|| begin_restart(observed, failed?, hash));
    }

    // A failure stays recorded until its pod recovers. Otherwise, look for a new one.
    rollout.stuck = current.cloned().or_else(|| {
        let rejected = rejection(observed, &rollout.images, &desired.image).map(|cause| (None, cause));
        let (pod, cause) = rejected.or_else(|| find_failure(observed, &rollout, desired, blockers))?;
        Some(StuckStatus {
            generation: observed.cluster.metadata.generation?,
            hash: hash.to_owned(),
            pod,
            cause,
            since: now_truncated(observed),
        })
    });
    rollout
        .restarting
        .take_if(|restarting| rollout.stuck.is_some() && restarting.uid.is_none());
    rollout
}

/// Returns the record of a restart that begins now.
pub fn begin_restart(observed: &Observed, pod: &str, hash: &str) -> Option<RestartStatus> {
    Some(RestartStatus {
        pod: pod.to_owned(),
        uid: member(observed, pod)?.pod_info.as_ref()?.uid.clone(),
        hash: hash.to_owned(),
        since: now_truncated(observed),
    })
}

/// Updates the record of a restart. Returns `None` once the restart has finished or timed out.
fn track_restart(observed: &Observed, restarting: RestartStatus, hash: &str) -> Option<RestartStatus> {
    let pod = &member(observed, &restarting.pod)?.pod_info;
    let started = pod.as_ref().and_then(|pod| pod.started);
    let age = age(observed, started.into_iter().fold(restarting.since.0, Ord::max));
    match pod {
        Some(old) if old.uid == restarting.uid => {
            let timeout = if old.deleting {
                RESTART_TIMEOUT_SECONDS
            } else {
                REQUEST_TIMEOUT_SECONDS
            };
            (age < timeout).then_some(restarting)
        }
        Some(new) if new.ready || is_outdated(observed, new, hash) => None,
        // Reset the timer: neither the old pod's termination nor an earlier template counts against the new pod.
        _ if restarting.uid.is_some() || restarting.hash != hash => Some(RestartStatus {
            uid: None,
            hash: hash.to_owned(),
            since: now_truncated(observed),
            ..restarting
        }),
        Some(new) if platform_wait(observed, new).is_some() => {
            (age < PROGRESS_DEADLINE_SECONDS + RESTART_TIMEOUT_SECONDS).then_some(restarting)
        }
        _ => (age < RESTART_TIMEOUT_SECONDS).then_some(restarting),
    }
}

/// Returns the first pod that fails to start with the desired template, and the cause.
fn find_failure(observed: &Observed, rollout: &Rollout, desired: &Template, blockers: &[PodBlocker]) -> Option<(Option<String>, String)> {
    let hash = desired.hash.as_str();
    let is_unproven = rollout.last_good.as_ref().is_some_and(|good| good.hash != hash);
    let group = GroupView::of(observed);
    // A pod whose volume is lost cannot start with any template.
    let Volumes {
        desired, surplus, infra, ..
    } = Volumes::of(observed);
    let lost = desired
        .into_iter()
        .chain(surplus)
        .filter(|volume| volume.loss.is_some() && !volume.in_use);
    let skipped: Vec<String> = lost.map(|volume| volume.pod).chain(infra.claim_missing).collect();
    let mut candidates = observed.members.iter().filter(|member| !skipped.contains(&member.pod));
    candidates.find_map(|member| {
        let restart = rollout
            .restarting
            .as_ref()
            .filter(|restart| restart.pod == member.pod && restart.uid.is_none());
        let cause = if member.pod_info.is_none() {
            restart.filter(|restart| age(observed, restart.since.0) >= REQUEST_TIMEOUT_SECONDS)?;
            "its pod is not created: see the events of the StatefulSet".to_owned()
        } else {
            let pod = pod_with_hash(member, hash).filter(|pod| !pod.ready && (is_unproven || restart.is_some()))?;
            if rollout.restarting.as_ref().is_some_and(|retry| retry.uid == pod.uid) {
                return None;
            }
            let age = age(observed, pod.started.max(pod.created)?);
            let is_urgent = is_unproven && has_lost_quorum(observed);
            if platform_wait(observed, pod).is_some() && !is_urgent && !has_missed_deadline(observed, pod) {
                return None;
            }
            // Catching up, or waiting for a quorum or to be added, may take any time, and is not the template's fault.
            let is_unreachable = member.report.as_ref().is_none_or(|report| {
                let mut known = group.iter().flat_map(|group| &group.members);
                known.any(|known| known.id == report.id && !known.reachable)
            });
            match &pod.state {
                PodState::Blocked(reason) if age >= BLOCKED_TIMEOUT_SECONDS => reason.clone(),
                _ if has_missed_deadline(observed, pod) => {
                    format!("it has not started within {PROGRESS_DEADLINE_SECONDS} s: see its events")
                }
                _ if pod.never_ready && is_unreachable && age >= START_TIMEOUT_SECONDS => {
                    format!("it has not joined the group within {START_TIMEOUT_SECONDS} s: see its events and its log")
                }
                _ => return None,
            }
        };
        let found = blockers.iter().find(|blocker| blocker.pod == member.pod);
        Some((Some(member.pod.clone()), found.map_or(cause, |blocker| blocker.cause.clone())))
    })
}

fn record_image(observed: &Observed, image: &str, images: &mut Vec<KnownImage>) {
    let reports = observed.members.iter().filter_map(|member| member.report.as_ref());
    let Some((highest_level, format)) = reports.map(|report| (report.supported_levels.highest, report.format)).max() else {
        return;
    };
    images.retain(|known| known.image != image);
    images.push(KnownImage {
        image: image.to_owned(),
        highest_level,
        format,
    });
    images.drain(..images.len().saturating_sub(MAX_KNOWN_IMAGES));
}

/// Returns the reason why an image that ran here before cannot run any more. An unknown image is tried on one member, which exits before it
/// touches data that it cannot read.
fn rejection(observed: &Observed, images: &[KnownImage], image: &str) -> Option<String> {
    let known = images.iter().find(|known| known.image == image)?;
    let reports = || {
        observed
            .members
            .iter()
            .filter_map(|member| Some((member.pod_info.as_ref()?, member.report.as_ref()?)))
    };
    // The tag may have been moved to a newer version, so the members that currently run it count too.
    let running = reports().filter(|(pod, _)| template_image(observed, pod) == Some(image));
    let running = running.map(|(_, report)| (report.supported_levels.highest, report.format));
    let (max_level, max_format) = running.fold((known.highest_level, known.format), Ord::max);
    let level = reports()
        .filter_map(|(_, report)| report.level)
        .chain(shard(&observed.status)?.level)
        .max();
    let format = reports().map(|(_, report)| report.format).max();
    let (what, actual, supported) = match (level, format) {
        (Some(level), _) if level > max_level => ("feature level", level, max_level),
        (_, Some(format)) if format > max_format => ("format", format, max_format),
        _ => return None,
    };
    Some(format!(
        "the image {image} is not rolled out: it supports {what} {supported}, but the data has {what} {actual}. Set spec.image to a \
         version that supports it"
    ))
}

fn member<'a>(observed: &'a Observed, pod: &str) -> Option<&'a Member> {
    observed.members.iter().find(|member| member.pod == pod)
}

fn pod_with_hash<'a>(member: &'a Member, hash: &str) -> Option<&'a PodInfo> {
    member
        .pod_info
        .as_ref()
        .filter(|pod| pod.spec_hash.as_deref() == Some(hash) && !pod.deleting)
}

/// Returns the observation time in whole seconds, as the API server stores it.
fn now_truncated(observed: &Observed) -> Time {
    Time(Timestamp::from_second(observed.now.as_second()).unwrap_or(observed.now))
}
