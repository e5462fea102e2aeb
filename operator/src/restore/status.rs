//! Builds and writes a KvRestore's status and events. Status is the only record of a completed or failed attempt, because its Job may be
//! deleted.

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{
    Api, Resource, ResourceExt,
    api::{Patch, PatchParams},
    runtime::events::EventType,
};
use kvfleet_api::backup::{FailureReason, MAX_LISTED, RestoreReport};
use kvfleet_crds::{
    KvRestore,
    conditions::{ConditionType, Observation, Reason, find, transition},
    names::MANAGER,
    restore::{FailedAttempts, KvRestoreStatus, StandbyMode},
};
use serde_json::json;

use super::{
    consent,
    failure::{describe, entries, remedy},
    observe::{Observed, job_name},
    plan::{MAX_INTERRUPTED_ATTEMPTS, decisive, reason_of},
    standby,
    validate::Blocker,
};
use crate::{
    error::Error,
    expiry,
    kvbackup::{
        outcome::{JobOutcome, truncated},
        poll::PollError,
    },
    runtime::{context::Context, key::key},
};

/// The result of a step.
pub enum Outcome {
    Unchanged,
    Blocked(Blocker),
    /// The Job was created for the cluster with this id.
    Started(String),
    /// The Job's pod is not running yet.
    Starting {
        cause: Option<String>,
    },
    Running(Result<RestoreReport, PollError>),
    Ended {
        result: Box<JobOutcome>,
        /// The number of attempts that failed before this one.
        attempt: u32,
        inputs_hash: String,
    },
    /// The Job has promoted a standby.
    Promoted {
        result: Box<JobOutcome>,
        /// The Tenants that got no data, as `<namespace>/<name>`.
        without_data: Vec<String>,
    },
    /// The cluster was promoted before this KvRestore was created.
    AlreadyPromoted,
    /// A request to the API server failed with this error.
    ApplyFailed(String),
}

/// Writes the status if it has changed, and publishes an event for a new reason.
pub async fn report(context: &Context, observed: &Observed, outcome: Outcome) -> Result<(), Error> {
    let restore = &*observed.restore;
    let old = observed.status();
    let new = compose(observed, outcome);
    if new == old {
        return Ok(());
    }
    let (namespace, name) = key(restore);
    let change = json!({
        "apiVersion": KvRestore::api_version(&()),
        "kind": KvRestore::kind(&()),
        // The precondition keeps a stale cache from overwriting a result.
        "metadata": { "name": name, "resourceVersion": restore.resource_version() },
        "status": new,
    });
    Api::<KvRestore>::namespaced(context.client.clone(), &namespace)
        .patch_status(&name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(&change))
        .await
        .map_err(Error::kubernetes(format!("write the status of KvRestore {namespace}/{name}")))?;
    let [before, after] = [&old, &new].map(|status| find(&status.conditions, ConditionType::READY));
    let is = |reason: Reason| after.is_some_and(|after| after.reason == reason.as_str());
    if let Some(after) = after.filter(|after| !is(Reason::WAITING) && before.is_none_or(|before| before.reason != after.reason)) {
        let is_running = [Reason::LOADING, Reason::FOLLOWING, Reason::PROMOTING].into_iter().any(is);
        let type_ = if is_running || (is(Reason::COMPLETED) && new.warnings.is_empty()) {
            EventType::Normal
        } else {
            EventType::Warning
        };
        context.event(restore, type_, &after.reason, "Restore", after.message.clone()).await;
    }
    if let Some(expiring) = expiry::changed(&old.conditions, &new.conditions) {
        let note = expiring.message.clone();
        context.event(restore, EventType::Warning, &expiring.reason, "Restore", note).await;
    }
    if let Some((type_, current)) = standby::event(&old, &new) {
        context
            .event(restore, type_, &current.reason, "Follow", current.message.clone())
            .await;
    }
    Ok(())
}

pub fn compose(observed: &Observed, outcome: Outcome) -> KvRestoreStatus {
    let mut status = observed.status();
    let job = job_name(&observed.restore);
    // The stored time has whole seconds.
    let now = Time(Timestamp::from_second(observed.now.as_second()).unwrap_or(observed.now));
    status.consent = consent::current(observed);
    if matches!(outcome, Outcome::Unchanged) {
        return status;
    }

    // Prepare the previous status for this outcome.
    status.failures.clear();
    if observed.job.is_some() && status.cluster_id.is_none() {
        status.cluster_id = observed
            .cluster
            .as_ref()
            .and_then(|cluster| cluster.status.as_ref()?.cluster_id.clone());
    }
    let starting = format!("the Job {job} is starting");
    let mode = observed.restore.spec.standby;
    let mut current = None;
    if mode.is_some() && !matches!(outcome, Outcome::Promoted { .. }) {
        standby::forget_outdated(&mut status, observed);
    }

    // Record the outcome, and choose the reason and the message of the Ready condition.
    let (reason, message) = match outcome {
        Outcome::Blocked(Blocker { reason, message }) => (reason, message),
        Outcome::Started(cluster_id) => {
            status.cluster_id = Some(cluster_id);
            (Reason::WAITING, starting)
        }
        Outcome::Starting { cause: Some(cause) } => (Reason::POD_BLOCKED, format!("the Job {job} has not started: {cause}")),
        Outcome::Starting { cause: None } | Outcome::Unchanged => (Reason::WAITING, starting),
        Outcome::Running(response) if mode.is_some() => {
            let report = response.and_then(|response| response.standby.ok_or(PollError::Malformed));
            current = Some(standby::record(&mut status, &report, &job, &now));
            standby::describe_running(mode, report.as_ref().ok(), &job)
        }
        Outcome::Running(Ok(report)) => {
            set_progress(&mut status, &report);
            (Reason::LOADING, format!("the Job {job} is running"))
        }
        Outcome::Running(Err(PollError::NotRunning)) => (Reason::LOADING, format!("the Job {job} is running")),
        Outcome::Running(Err(error)) => (
            Reason::LOADING,
            format!("the Job {job} is running, but its progress is unknown: {error}"),
        ),
        // A completion would create these Tenants empty. The Job stays, so each reconcile looks for them again.
        Outcome::Promoted { result, without_data } if mode == Some(StandbyMode::Force) && !without_data.is_empty() => {
            status.standby = None;
            status.warnings = standby::promotion_warnings(observed, &result, &[]);
            set_result(&mut status, *result);
            (Reason::NO_BACKUP, standby::describe_missing(&without_data))
        }
        Outcome::Promoted { result, without_data } => {
            status.standby = None;
            status.warnings = standby::promotion_warnings(observed, &result, &without_data);
            set_result(&mut status, *result);
            let (reason, message) = describe_result(&status, observed);
            (reason, format!("the standby is promoted, and {message}"))
        }
        Outcome::Ended {
            result,
            attempt,
            inputs_hash,
        } if mode.is_some() => {
            let interrupted = status.failed_attempts.as_ref().map_or(0, |failed| failed.interrupted);
            status.failed_attempts = Some(FailedAttempts {
                count: attempt.saturating_add(1),
                interrupted: interrupted.saturating_add(1),
                last_time: now.clone(),
                inputs_hash,
            });
            standby::record_end(&mut status, mode, *result)
        }
        Outcome::Ended {
            result,
            attempt,
            inputs_hash,
        } => {
            set_result(&mut status, *result);
            if let Some(failure) = decisive(&status.failures) {
                let interrupted = status.failed_attempts.as_ref().map_or(0, |failed| failed.interrupted);
                status.failed_attempts = Some(FailedAttempts {
                    count: attempt.saturating_add(1),
                    interrupted: interrupted.saturating_add(u32::from(reason_of(failure) == FailureReason::Internal)),
                    last_time: now.clone(),
                    inputs_hash,
                });
            }
            describe_result(&status, observed)
        }
        Outcome::AlreadyPromoted => {
            let warning = "nothing was changed, because the KvCluster is not a standby: it is already promoted, or got initialRestore \
                           after it had started";
            status.warnings = vec![warning.to_owned()];
            (Reason::COMPLETED, warning.to_owned())
        }
        Outcome::ApplyFailed(error) => (Reason::APPLY_FAILED, format!("the restore cannot start; retrying: {error}")),
    };

    // Build the conditions. Until it has completed, a standby also has Current, even if it was not polled.
    let ready = Observation::new(ConditionType::READY, reason == Reason::COMPLETED, reason, message);
    let is_polled = current.is_some();
    if let Some(standby) = &mut status.standby {
        standby.loading &= is_polled;
    }
    let has_current = mode.is_some() && reason != Reason::COMPLETED;
    let current = current.or_else(|| has_current.then(|| standby::stopped(&status, observed, &ready)));
    let expiring = if reason == Reason::COMPLETED {
        None
    } else {
        expiry::condition(observed.ca_warning.clone())
    };
    status.observed_generation = observed.restore.metadata.generation;
    status.conditions = transition(
        &status.conditions,
        [ready].into_iter().chain(current).chain(expiring).collect(),
        status.observed_generation,
        &now,
    );

    // Keep a recent status if a poll has changed only its details, which saves a write.
    match observed.status() {
        stored if is_polled && standby::can_wait(&stored, &status, &now) => stored,
        _ => status,
    }
}

/// Ignores the report of an attempt that has not found its tenants yet, which would hide those that earlier attempts restored.
fn set_progress(status: &mut KvRestoreStatus, report: &RestoreReport) {
    // The warnings of earlier attempts stay, because their tenants do.
    for warning in report.warnings.iter().map(|warning| truncated(warning)) {
        if !status.warnings.contains(&warning) && status.warnings.len() < MAX_LISTED {
            status.warnings.push(warning);
        }
    }
    if report.total == 0 && !(report.finished && report.failures.is_empty()) {
        return;
    }
    // The schema's integers are signed.
    let count = |count: u64| Some(count.min(i64::MAX.unsigned_abs()));
    status.total = count(report.total);
    status.restored = count(report.restored);
    status.records = count(report.records);
    status.expired = count(report.expired);
    let second = report.oldest_point_ms.and_then(|time| i64::try_from(time / 1_000).ok());
    status.oldest_point = second.and_then(|second| Timestamp::from_second(second).ok()).map(Time);
}

fn set_result(status: &mut KvRestoreStatus, JobOutcome { report, failure, .. }: JobOutcome) {
    match &report {
        Some(report) => set_progress(status, report),
        // The last polled numbers are too low.
        None if failure.is_none() => {
            status.restored = status.total;
            status.records = None;
            status.expired = None;
            status.oldest_point = None;
        }
        None => {}
    }
    let reported = report.map(|last| last.failures).filter(|failures| !failures.is_empty());
    let failures = reported.unwrap_or_else(|| Vec::from_iter(failure));
    status.failures = entries(&failures);
}

fn describe_result(status: &KvRestoreStatus, observed: &Observed) -> (Reason, String) {
    let Some(failure) = decisive(&status.failures) else {
        let counts = status.restored.zip(status.records);
        let counts = counts.map(|(tenants, records)| format!(" (tenants: {tenants}, records: {records})"));
        let warning = status
            .warnings
            .first()
            .map(|first| format!("; see status.warnings, of which the first is: {first}"));
        return (
            Reason::COMPLETED,
            format!(
                "the restore has completed{}{}",
                counts.unwrap_or_default(),
                warning.unwrap_or_default()
            ),
        );
    };
    let exhausted = format!(
        "The restore has stopped after {MAX_INTERRUPTED_ATTEMPTS} such attempts: raise pod.resources or free disk space on the node, then \
         delete this KvRestore and create it again"
    );
    let confirmation;
    let (reason, remedy) = match &status.failed_attempts {
        Some(failed) if failed.interrupted >= MAX_INTERRUPTED_ATTEMPTS => (Reason::TOO_MANY_ATTEMPTS, exhausted.as_str()),
        Some(failed) if status.consent.is_some() && reason_of(failure) == FailureReason::TenantNotEmpty => {
            confirmation = consent::remedy(&observed.restore, failed.count);
            (Reason::TENANT_NOT_EMPTY, confirmation.as_str())
        }
        _ => remedy(reason_of(failure)),
    };
    let others = match status.restored.zip(status.total) {
        Some((restored @ 1.., total)) if observed.is_awaited() && !reason_of(failure).is_transient() => format!(
            ". Other tenants are restored ({restored} of {total}): to release the Tenants without the rest, remove initialRestore from \
             the KvCluster"
        ),
        _ => String::new(),
    };
    (reason, format!("{}. {remedy}{others}", describe(failure)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::restore::{
        fixtures::{FROM_BACKUP, await_restore, observed},
        plan::{Step, plan},
    };

    fn ended(report: Option<RestoreReport>) -> Outcome {
        let failure = report.as_ref().and_then(|report| report.failures.first().cloned());
        Outcome::Ended {
            result: Box::new(JobOutcome {
                time: None,
                report,
                failure,
            }),
            attempt: 0,
            inputs_hash: String::new(),
        }
    }

    #[test]
    fn only_a_failure_that_needs_the_user_stalls_and_ends_the_wait_of_others() {
        let reasons = "RepositoryUnreachable AccessDenied ClusterUnavailable LevelTooLow NoBackup AmbiguousSource PointNotCovered \
                       TenantNotEmpty OtherOwner TargetNotFound WrongKey Damaged InsufficientSpace InvalidArgument Internal";
        for reason in reasons.split_whitespace() {
            let report: RestoreReport = serde_json::from_value(json!({"failures": [{"reason": reason, "message": "m"}]})).unwrap();
            let is_transient = report.failures[0].reason.is_transient();
            let observed = observed(FROM_BACKUP);
            let mut restore = KvRestore::clone(&observed.restore);
            let status = restore.status.insert(compose(&observed, ended(Some(report))));
            assert_eq!(
                (status.conditions[0].status.as_str(), status.conditions[0].reason.as_str()),
                ("False", reason)
            );
            assert_eq!(
                status.conditions[1].type_,
                if is_transient { "Reconciling" } else { "Stalled" },
                "{reason}"
            );
            assert_eq!(restore.is_pending(), is_transient, "{reason}");
        }
    }

    #[test]
    fn restore_stalls_at_its_fifth_interruption() {
        let mut observed = observed(FROM_BACKUP);
        for reason in ["Internal", "Internal", "AccessDenied", "Internal", "Internal", "Internal"] {
            assert!(observed.restore.is_pending());
            let report = serde_json::from_value(json!({"failures": [{"reason": reason, "message": "m"}]})).unwrap();
            Arc::make_mut(&mut observed.restore).status = Some(compose(&observed, ended(report)));
        }
        assert!(!observed.restore.is_pending() && observed.status().conditions[0].reason == "TooManyAttempts");
        assert!(matches!(plan(&observed, Err(Blocker::waiting(""))), Step::Hold(None)));
    }

    #[test]
    fn warnings_reach_the_status_and_the_condition() {
        let report = serde_json::from_value(json!({"finished": true, "warnings": ["above its quota"]})).unwrap();
        let status = compose(&observed(FROM_BACKUP), ended(report));
        assert!(status.warnings == ["above its quota"] && status.conditions[0].message.ends_with("above its quota"));
    }

    #[test]
    fn success_without_a_report_keeps_no_partial_counts() {
        let mut observed = observed(FROM_BACKUP);
        let report = serde_json::from_value(json!({"total": 3, "restored": 1, "records": 7})).unwrap();
        let running = compose(&observed, Outcome::Running(Ok(report)));
        assert_eq!((running.restored, running.records), (Some(1), Some(7)));
        Arc::make_mut(&mut observed.restore).status = Some(running);
        let status = compose(&observed, ended(None));
        assert_eq!((status.restored, status.records), (Some(3), None));
        assert_eq!((status.conditions.len(), status.conditions[0].status.as_str()), (1, "True"));
    }

    #[test]
    fn partly_refused_initial_restore_explains_how_to_release_the_tenants() {
        for (awaited, reason, restored, expected) in [
            ("undo", "Damaged", 2, true),
            ("undo", "Damaged", 0, false),
            ("undo", "AccessDenied", 2, false),
            ("other", "Damaged", 2, false),
        ] {
            let mut observed = observed(FROM_BACKUP);
            await_restore(&mut observed, awaited);
            let report = json!({"total": 3, "restored": restored, "failures": [{"reason": reason, "message": "m"}]});
            let status = compose(&observed, ended(serde_json::from_value(report).unwrap()));
            let message = &status.conditions[0].message;
            assert_eq!(
                ["(2 of 3)", "remove initialRestore"].map(|part| message.contains(part)),
                [expected; 2],
                "{message}"
            );
        }
    }
}
