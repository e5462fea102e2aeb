//! Chooses the next step of a restore, without I/O.

use std::time::Duration;

use k8s_openapi::{
    api::{batch::v1::Job, core::v1::Pod},
    jiff::SignedDuration,
};
use kube::ResourceExt;
use kvfleet_api::backup::FailureReason;
use kvfleet_crds::{
    KvCluster, KvRestore,
    cluster::Formation,
    restore::{FailedAttempts, RestoreFailure},
    variant_name,
};
use kvfleet_sync::backoff::doubled;

use super::{
    consent::is_confirmed,
    job::build,
    observe::{ANNOTATION_INPUTS, ANNOTATION_STANDBY, Observed, POLL_INTERVAL},
    validate::{Blocker, Validated, is_repeated_promotion},
};
use crate::floor;
use crate::kvbackup::{
    job::{is_lost, is_misplaced, is_outdated, is_starting},
    outcome::{self, JobOutcome},
    workload::is_hibernated,
};

/// The delay after the first failed attempt, and its limit. It doubles with each attempt.
const RETRY_DELAY: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));
/// The same for a standby, which falls behind meanwhile.
const STANDBY_RETRY_DELAY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));
/// A pod that fills the disk or the memory of its node does so in every attempt.
pub const MAX_INTERRUPTED_ATTEMPTS: u32 = 5;
/// Interval between checks for a corrected input. The operator does not watch the users' Secrets.
const INPUT_POLL_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub enum Step<'a> {
    /// Report why the next attempt cannot start.
    Wait(Blocker),
    /// Create the Job of the next attempt.
    Start(Box<Validated<'a>>),
    /// Report the progress of the Job. Holds its newest pod.
    Follow(&'a Job, Option<&'a Pod>),
    /// Delete the Job of a hibernated cluster, an outdated Job whose pod has not started, or a standby's Job that is outdated or has lost
    /// its pod. This does not count as a failed attempt.
    Replace(&'a Job),
    /// Record the result of the Job.
    Record(&'a Job, Box<JobOutcome>),
    /// Complete without a Job.
    AlreadyPromoted,
    /// Keep reporting the last failure, and reconcile again after this time.
    Hold(Option<Duration>),
}

impl Step<'_> {
    pub fn requeue(&self) -> Option<Duration> {
        match self {
            Step::Hold(delay) => *delay,
            Step::AlreadyPromoted => None,
            Step::Wait(_) | Step::Start(_) | Step::Follow(..) | Step::Replace(_) | Step::Record(..) => Some(POLL_INTERVAL),
        }
    }
}

pub fn plan<'a>(observed: &'a Observed, validated: Result<Validated<'a>, Blocker>) -> Step<'a> {
    let has_changed = |used: Option<&String>| validated.as_ref().is_ok_and(|validated| Some(&validated.inputs_hash) != used);
    // A Job of this release cannot work below the floor, so one that runs is neither replaced nor repeated.
    let below_floor = observed.cluster.as_deref().and_then(floor::obstacle);
    let below_floor = below_floor.map(|cause| Step::Wait(Blocker::waiting(format!("no Job is started or changed: {cause}"))));
    if let Some(job) = observed.job.as_deref() {
        let pod = outcome::last_pod(job, &observed.pods);
        // An edit of the cluster may fix a pod that is rejected or cannot be scheduled.
        let desired = validated
            .as_ref()
            .ok()
            .and_then(|validated| build(&observed.restore, validated, None).ok());
        let has_old_template = desired.is_some_and(|desired| is_outdated(job, &desired));
        let outcome = outcome::outcome(job, &observed.pods);
        let has_succeeded = outcome.as_ref().is_some_and(|outcome| outcome.failure.is_none());
        if let Some(wait) = below_floor {
            return outcome.map_or(wait, |outcome| Step::Record(job, Box::new(outcome)));
        }
        if !has_succeeded && let Some(mode) = observed.restore.spec.standby {
            let is_stale = has_old_template || has_changed(job.annotations().get(ANNOTATION_INPUTS));
            let needs_restart = pod.is_some_and(is_lost) || (is_stale && !is_loading(observed));
            let has_old_mode = job.annotations().get(ANNOTATION_STANDBY) != Some(&variant_name(&mode));
            if has_old_mode || !observed.is_standby() || (outcome.is_none() && needs_restart) {
                return Step::Replace(job);
            }
        }
        return match outcome {
            Some(outcome) => Step::Record(job, Box::new(outcome)),
            None if observed.cluster.as_deref().is_some_and(is_hibernated) => Step::Replace(job),
            None if pod.is_none_or(is_starting) && has_old_template => Step::Replace(job),
            None if pod.is_some_and(is_starting) && has_changed(job.annotations().get(ANNOTATION_INPUTS)) => Step::Replace(job),
            None if is_misplaced(job, pod, observed.agent_node.as_deref()) => Step::Replace(job),
            None => Step::Follow(job, pod),
        };
    }
    let status = observed.status();
    if let (Some(failure), Some(failed)) = (decisive(&status.failures), &status.failed_attempts) {
        match reason_of(failure) {
            _ if observed.restore.spec.standby.is_some() => {
                let is_edited = status.observed_generation != observed.restore.metadata.generation;
                let remaining = if observed.restore.is_pending() {
                    remaining_delay(observed, failed, retry_delay(STANDBY_RETRY_DELAY, failed.interrupted))
                } else {
                    // Only a forced promotion can be refused.
                    INPUT_POLL_INTERVAL
                };
                if !(is_edited || remaining.is_zero() || has_changed(Some(&failed.inputs_hash))) {
                    return Step::Hold(Some(remaining));
                }
            }
            _ if failed.interrupted >= MAX_INTERRUPTED_ATTEMPTS => return Step::Hold(None),
            reason if reason.is_transient() => {
                let remaining = remaining_delay(observed, failed, retry_delay(RETRY_DELAY, failed.count));
                if !remaining.is_zero() {
                    return Step::Hold(Some(remaining));
                }
            }
            FailureReason::WrongKey | FailureReason::TargetNotFound | FailureReason::InvalidArgument => {
                if !has_changed(Some(&failed.inputs_hash)) {
                    return Step::Hold(Some(INPUT_POLL_INTERVAL));
                }
            }
            FailureReason::TenantNotEmpty if is_confirmed(&observed.restore) => {}
            // An unrelated change must not replace records long after the user has given up.
            _ => return Step::Hold(None),
        }
    }
    if is_repeated_promotion(observed) {
        // A cluster that has lost its status may not have found out yet that it still waits.
        return if observed.cluster.as_deref().is_some_and(is_formed) {
            Step::AlreadyPromoted
        } else {
            Step::Wait(Blocker::waiting("the KvCluster is not formed yet: see its conditions"))
        };
    }
    if let Some(wait) = below_floor {
        return wait;
    }
    // A valid standby comes before every other restore, and Tenants wait for it regardless of its conditions.
    if observed.restore.spec.standby.is_some() {
        return validated.map_or_else(Step::Wait, |validated| Step::Start(Box::new(validated)));
    }
    if let Some(initial) = observed.awaited_restore().filter(|_| !observed.is_awaited()) {
        return Step::Wait(Blocker::waiting(format!(
            "the KvRestore {initial} comes first, because initialRestore of the KvCluster names it"
        )));
    }
    match (validated, predecessor(observed)) {
        (Err(blocker), _) => Step::Wait(blocker),
        (Ok(_), Some(earlier)) => Step::Wait(Blocker::waiting(format!(
            "the KvRestore {earlier} of the same cluster comes first: wait for it, or delete it"
        ))),
        // Status must make Tenants and other restores wait before the Job can run.
        (Ok(_), None) if !observed.restore.is_pending() => Step::Wait(Blocker::waiting("the restore is about to start")),
        (Ok(validated), None) => Step::Start(Box::new(validated)),
    }
}

fn is_formed(cluster: &KvCluster) -> bool {
    let first = cluster.status.as_ref().and_then(|status| status.shards.first());
    first.is_some_and(|shard| shard.formation == Formation::Formed)
}

/// Returns the failure that decides what happens next. A transient one comes first, because another attempt may restore more tenants.
pub fn decisive(failures: &[RestoreFailure]) -> Option<&RestoreFailure> {
    failures
        .iter()
        .find(|failure| reason_of(failure).is_transient())
        .or(failures.first())
}

pub fn reason_of(failure: &RestoreFailure) -> FailureReason {
    serde_json::from_value(failure.reason.as_str().into()).unwrap_or(FailureReason::Internal)
}

/// Whether a standby is loading a full copy, and has no problem that new settings may fix.
/// A restart would repeat that load, which can take hours.
fn is_loading(observed: &Observed) -> bool {
    use FailureReason::{AccessDenied, InvalidArgument, RepositoryUnreachable, WrongKey};
    let status = observed.status();
    let mut reasons = status.failures.iter().map(reason_of);
    let is_blocked = reasons.any(|reason| matches!(reason, AccessDenied | InvalidArgument | RepositoryUnreachable | WrongKey));
    let is_same_cluster = observed
        .cluster
        .as_ref()
        .is_some_and(|cluster| observed.restore.has_started_in(cluster));
    status.standby.is_some_and(|standby| standby.loading) && is_same_cluster && !is_blocked
}

fn remaining_delay(observed: &Observed, failed: &FailedAttempts, delay: Duration) -> Duration {
    let elapsed = observed.now.duration_since(failed.last_time.0).max(SignedDuration::ZERO);
    delay.saturating_sub(elapsed.unsigned_abs())
}

fn retry_delay((first, limit): (Duration, Duration), failed_attempts: u32) -> Duration {
    doubled(first, failed_attempts.saturating_sub(1), limit)
}

/// Returns the name of the oldest pending restore, unless that is this one, or this one is the initial restore.
fn predecessor(observed: &Observed) -> Option<String> {
    let order = |restore: &KvRestore| (restore.creation_timestamp(), restore.name_any());
    let pending = observed.restores.iter().filter(|restore| restore.is_pending());
    let first = pending.map(|restore| order(restore)).min()?;
    (first < order(&observed.restore) && !observed.is_awaited()).then_some(first.1)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::restore::{
        fixtures::{FROM_BACKUP, await_restore, config, next, observed},
        validate::validate,
    };

    /// A restore without a Job, whose last attempt has just failed.
    fn failed(reasons: &[&str], count: u32) -> Observed {
        let mut observed = observed(FROM_BACKUP);
        let time = observed.now.to_string();
        let hash = validate(&observed, &config()).unwrap().inputs_hash;
        let failures: Vec<_> = reasons.iter().map(|reason| json!({"reason": reason, "message": "m"})).collect();
        let ready = json!({"type": "Ready", "status": "False", "reason": reasons.last(), "message": "", "lastTransitionTime": time});
        let attempts = json!({"count": count, "lastTime": time, "inputsHash": hash});
        let status = json!({"conditions": [ready], "failures": failures, "failedAttempts": attempts});
        Arc::make_mut(&mut observed.restore).status = serde_json::from_value(status).unwrap();
        observed
    }

    #[test]
    fn transient_failure_is_retried_with_a_growing_bounded_delay() {
        for (count, seconds) in [(1, 10), (3, 40), (6, 300), (u32::MAX, 300)] {
            let mut observed = failed(&["Damaged", "AccessDenied"], count);
            observed.now += Duration::from_secs(seconds - 1);
            assert_eq!(next(&observed), "hold Some(1s)");
            observed.now += Duration::from_secs(1);
            assert_eq!(next(&observed), "start");
        }
    }

    #[test]
    fn refused_restore_runs_again_only_if_a_changed_input_can_fix_it() {
        for (reason, unchanged, changed) in [
            ("WrongKey", "hold Some(15s)", "the restore is about to start"),
            ("InsufficientSpace", "hold None", "hold None"),
            ("TenantNotEmpty", "hold None", "hold None"),
        ] {
            let mut observed = failed(&[reason], 1);
            observed.now += Duration::from_hours(24);
            assert_eq!(next(&observed), unchanged);
            observed.identity_version = Some("2".to_owned());
            assert_eq!(next(&observed), changed);
        }
    }

    #[test]
    fn restore_waits_only_for_an_earlier_pending_one() {
        for (name, reason, expected) in [
            ("first", "AccessDenied", "the KvRestore first"),
            ("first", "Damaged", "start"),
            ("zzz", "AccessDenied", "start"),
        ] {
            let mut observed = observed(FROM_BACKUP);
            let mut other = failed(&[reason], 1).restore;
            Arc::make_mut(&mut other).metadata.name = Some(name.to_owned());
            observed.restores = vec![observed.restore.clone(), other];
            assert!(next(&observed).starts_with(expected), "{name} {reason}");
        }
    }

    #[test]
    fn initial_restore_runs_before_an_earlier_one() {
        let mut observed = observed(FROM_BACKUP);
        let mut earlier = observed.restore.clone();
        Arc::make_mut(&mut earlier).metadata.name = Some("old".to_owned());
        observed.restores = vec![observed.restore.clone(), earlier.clone()];
        await_restore(&mut observed, "undo");
        assert_eq!(next(&observed), "start");
        observed.restore = earlier;
        assert!(next(&observed).starts_with("the KvRestore undo comes first"));
    }

    fn current_job(observed: &Observed) -> Job {
        let mut job = build(&observed.restore, &validate(observed, &config()).unwrap(), None).unwrap();
        job.metadata.uid = Some("j".to_owned());
        job
    }

    #[test]
    fn job_without_a_pod_follows_an_edit_of_the_cluster() {
        let mut observed = observed(FROM_BACKUP);
        observed.job = Some(Arc::new(current_job(&observed)));
        assert_eq!(next(&observed), "follow");
        Arc::make_mut(observed.cluster.as_mut().unwrap()).spec.priority_class_name = Some("high".to_owned());
        assert_eq!(next(&observed), "replace");
    }

    #[test]
    fn cluster_below_the_floor_keeps_its_job_and_gets_no_new_one() {
        let mut observed = observed(FROM_BACKUP);
        observed.job = Some(Arc::new(current_job(&observed)));
        let cluster = Arc::make_mut(observed.cluster.as_mut().unwrap());
        cluster.spec.priority_class_name = Some("high".to_owned());
        cluster.status.as_mut().unwrap().shards[0].level = Some(9);
        assert!(next(&observed).contains("is below feature level 10"), "{}", next(&observed));
        observed.job = None;
        assert!(next(&observed).contains("is below feature level 10"), "{}", next(&observed));
    }

    #[test]
    fn hibernation_stops_a_restore() {
        let mut observed = observed(FROM_BACKUP);
        observed.job = Some(Arc::new(current_job(&observed)));
        Arc::make_mut(observed.cluster.as_mut().unwrap())
            .status
            .as_mut()
            .unwrap()
            .conditions[0]
            .reason = "Hibernated".to_owned();
        assert_eq!(next(&observed), "replace");
        observed.job = None;
        assert!(next(&observed).contains("is hibernated"));
    }

    #[test]
    fn changed_inputs_or_node_replace_a_job_only_before_its_pod_runs() {
        for (phase, earlier_hash, node, expected) in [
            ("Pending", None, None, "follow"),
            ("Pending", Some("earlier"), None, "replace"),
            ("Pending", None, Some("worker-2"), "replace"),
            ("Running", Some("earlier"), Some("worker-2"), "follow"),
        ] {
            let mut observed = observed(FROM_BACKUP);
            observed.agent_node = node.map(str::to_owned);
            let mut job = current_job(&observed);
            job.annotations_mut()
                .extend(earlier_hash.map(|hash: &str| (ANNOTATION_INPUTS.to_owned(), hash.to_owned())));
            let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "undo-restore", "uid": "j", "controller": true});
            let pod = json!({"metadata": {"ownerReferences": [owner]}, "status": {"phase": phase}});
            observed.job = Some(Arc::new(job));
            observed.pods = vec![Arc::new(serde_json::from_value(pod).unwrap())];
            assert_eq!(next(&observed), expected);
        }
    }
}
