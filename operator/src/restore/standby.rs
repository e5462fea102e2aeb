//! Builds the parts of a KvRestore's status that only a standby has. It stores the times of recovery points, never lags, so that a status
//! that is no longer written looks worse over time.

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
    jiff::Timestamp,
};
use kube::runtime::events::EventType;
use kvfleet_api::backup::{Failure, FailureReason, MAX_LISTED, MAX_STANDBY_LAG_MS, StandbyReport};
use kvfleet_crds::{
    conditions::{ConditionType, Observation, Reason, find},
    restore::{KvRestoreStatus, RestoreFailure, StandbyMode, StandbyStatus, StandbyTenantStatus},
};

use super::{
    failure::{describe, entries, remedy},
    observe::Observed,
    plan::{decisive, reason_of},
};
use crate::kvbackup::{
    outcome::{JobOutcome, truncated},
    poll::PollError,
    workload::is_hibernated,
};

const MAX_NAME_CHARS: usize = 63;

/// Returns the tenants that are not promoted, starting with those that are furthest behind. Returns `None` for a process that has just
/// started, so that the last known points stay.
pub fn followed_tenants(report: &StandbyReport) -> Option<Vec<StandbyTenantStatus>> {
    if report.tenants.is_empty() && !report.listed {
        return None;
    }
    let time = |ms: Option<u64>| Timestamp::from_second(i64::try_from(ms? / 1_000).ok()?).ok().map(Time);
    // The names come from a pod, and become label values.
    let is_valid = |character: &char| character.is_ascii_alphanumeric() || matches!(character, '-' | '_' | '.');
    let followed = report.tenants.iter().filter(|tenant| !tenant.promoted);
    let mut tenants: Vec<_> = followed
        .map(|tenant| StandbyTenantStatus {
            name: tenant.name.chars().filter(is_valid).take(MAX_NAME_CHARS).collect(),
            point: time(tenant.point_ms),
            verified_at: time(tenant.verified_ms),
            read_only: tenant.read_only,
        })
        .collect();
    tenants.sort_by(|one, other| (&one.point, &one.name).cmp(&(&other.point, &other.name)));
    Some(tenants)
}

/// Drops the retry delay of an earlier mode, and the facts about a cluster that was replaced or has chosen another initial restore.
pub fn forget_outdated(status: &mut KvRestoreStatus, observed: &Observed) {
    if status.observed_generation != observed.restore.metadata.generation {
        reset_retry_delay(status);
    }
    let id = observed
        .cluster
        .as_ref()
        .and_then(|cluster| cluster.status.as_ref()?.cluster_id.as_ref());
    if id.is_some() && (id != status.cluster_id.as_ref() || !observed.is_standby()) {
        *status = KvRestoreStatus {
            conditions: std::mem::take(&mut status.conditions),
            failed_attempts: status.failed_attempts.take(),
            ..KvRestoreStatus::default()
        };
    }
}

fn reset_retry_delay(status: &mut KvRestoreStatus) {
    if let Some(failed) = &mut status.failed_attempts {
        failed.interrupted = 0;
    }
}

/// Stores the report of a running Job, and returns the Current condition.
pub fn record(status: &mut KvRestoreStatus, report: &Result<StandbyReport, PollError>, job: &str, now: &Time) -> Observation {
    let report = match report {
        Ok(report) => report,
        Err(error) => return not_current(Reason::FOLLOWER_SILENT, format!("the state of the Job {job} is unknown: {error}")),
    };
    status.failures = entries(&report.problems);
    let tenants = followed_tenants(report);
    let current = match status.failures.first() {
        Some(problem) => of_failure(problem),
        None => of_tenants(report, tenants.as_deref().unwrap_or_default(), now),
    };
    let standby = status.standby.get_or_insert_default();
    standby.reported_at = Some(now.clone());
    standby.loading = report.loading > 0;
    let Some(mut tenants) = tenants else { return current };
    let before = (standby.loaded, status.restored);
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    standby.loaded = count(report.tenants.iter().filter(|tenant| tenant.point_ms.is_some()).count());
    standby.read_only = count(report.tenants.iter().filter(|tenant| tenant.read_only).count());
    status.total = Some(report.tenants.len() as u64);
    // A restarted Job may not have listed every commit yet.
    status.restored = status.restored.max(Some((report.tenants.len() - tenants.len()) as u64));
    status.oldest_point = match tenants.first() {
        Some(tenant) if report.listed => tenant.point.clone(),
        _ => None,
    };
    tenants.truncate(StandbyStatus::MAX_TENANTS);
    standby.tenants = tenants;
    if current.reason == Reason::UP_TO_DATE || (standby.loaded, status.restored) > before {
        reset_retry_delay(status);
    }
    current
}

/// A tenant that is behind comes before one that is loading, because the alerts tolerate a load for hours.
fn of_tenants(report: &StandbyReport, tenants: &[StandbyTenantStatus], now: &Time) -> Observation {
    let is_old = |point: &Time| now.0.as_millisecond() - point.0.as_millisecond() > MAX_STANDBY_LAG_MS.cast_signed();
    if let Some(tenant) = tenants.iter().find(|tenant| tenant.point.as_ref().is_some_and(is_old)) {
        let message = format!(
            "tenant {} is more than two minutes behind: check the primary's KvBackup, and the Job's log",
            tenant.name
        );
        not_current(Reason::BEHIND, message)
    } else if let Some(tenant) = tenants.iter().find(|tenant| tenant.point.is_none()) {
        not_current(
            Reason::LOADING,
            format!("tenant {} is not loaded yet: see status.standby", tenant.name),
        )
    } else if !report.listed {
        not_current(Reason::BEHIND, "not all tenants of the primary have been found in the backup yet")
    } else if !report.current {
        not_current(
            Reason::BEHIND,
            "a tenant is more than two minutes behind by the clock of the Job's node",
        )
    } else {
        Observation::new(
            ConditionType::CURRENT,
            true,
            Reason::UP_TO_DATE,
            "every tenant is at most two minutes behind",
        )
    }
}

fn of_failure(failure: &RestoreFailure) -> Observation {
    not_current(remedy(reason_of(failure)).0, describe(failure))
}

fn not_current(reason: Reason, message: impl Into<String>) -> Observation {
    Observation::new(ConditionType::CURRENT, false, reason, message)
}

/// Returns the Current condition while no pod runs.
pub fn stopped(status: &KvRestoreStatus, observed: &Observed, ready: &Observation) -> Observation {
    match decisive(&status.failures) {
        Some(failure) => of_failure(failure),
        None if observed.cluster.as_deref().is_some_and(is_hibernated) => not_current(Reason::CLUSTER_HIBERNATED, &ready.message),
        None => not_current(ready.reason, &ready.message),
    }
}

/// Returns the reason and the message of Ready while the Job runs.
pub fn describe_running(mode: Option<StandbyMode>, report: Option<&StandbyReport>, job: &str) -> (Reason, String) {
    match (mode, report.and_then(|report| report.waiting.as_deref())) {
        (Some(StandbyMode::Follow), _) => (
            Reason::FOLLOWING,
            format!("the Job {job} runs until the standby is promoted: see the condition Current"),
        ),
        (_, Some(cause)) => (Reason::WAITING, truncated(cause)),
        (_, None) => (Reason::PROMOTING, format!("the Job {job} is promoting the standby")),
    }
}

/// Stores the failures of a Job that has ended without a requested promotion. Returns the reason and the message of Ready.
pub fn record_end(status: &mut KvRestoreStatus, mode: Option<StandbyMode>, result: JobOutcome) -> (Reason, String) {
    let report = result.report.unwrap_or_default();
    let failure = result.failure.unwrap_or_else(|| Failure {
        tenant: None,
        reason: FailureReason::InvalidArgument,
        message: "an earlier KvRestore of this name has promoted the tenants: set standby to Promote to complete this one".to_owned(),
    });
    status.failures = if report.failures.is_empty() {
        entries(&[failure])
    } else {
        entries(&report.failures)
    };
    // A forced promotion that fails for one tenant may have committed others with warnings.
    if report.restored > 0 {
        status.restored = Some(report.restored.min(i64::MAX.unsigned_abs()));
        status.warnings = report.warnings.iter().take(MAX_LISTED).map(|warning| truncated(warning)).collect();
    }
    let failure = decisive(&status.failures);
    let cause = failure.map(describe).unwrap_or_default();
    match failure.map(reason_of) {
        Some(reason) if mode == Some(StandbyMode::Force) && !reason.is_transient() => (
            remedy(reason).0,
            format!(
                "{cause}. To retry, delete this KvRestore and create it again. To start the remaining Tenants empty, delete it and remove \
                 initialRestore from the KvCluster"
            ),
        ),
        _ => (
            Reason::WAITING,
            format!("the Job has ended, and is restarted automatically: {cause}"),
        ),
    }
}

/// Returns the message of Ready for a forced promotion that has no data for these Tenants.
pub fn describe_missing(without_data: &[String]) -> String {
    format!(
        "the other tenants are promoted, but these Tenants got no data, and are not served: {}. To retry, delete this KvRestore and \
         create it again. To continue without their data, delete these Tenants",
        list(without_data)
    )
}

fn list(names: &[String]) -> String {
    let (named, others) = names.split_at(names.len().min(MAX_LISTED));
    let more = (!others.is_empty()).then(|| format!(" and {} more", others.len()));
    format!("{}{}", named.join(", "), more.unwrap_or_default())
}

/// Returns the warnings about a completed promotion that only the operator can give.
pub fn promotion_warnings(observed: &Observed, result: &JobOutcome, without_data: &[String]) -> Vec<String> {
    let mut warnings = Vec::new();
    if !without_data.is_empty() {
        warnings.push(format!(
            "these Tenants got no data: {}. Each starts empty if its tenant is missing, or reports TenantNameTaken if that belonged to a \
             Tenant with another namespace or name",
            list(without_data)
        ));
    }
    if result.report.is_none() && observed.restore.spec.standby == Some(StandbyMode::Force) {
        warnings.push("the Job's report is lost, so tenants may be stale or incomplete without a warning: see the Job's log".to_owned());
    }
    if observed.cluster.as_ref().is_some_and(|cluster| cluster.spec.maintenance.read_only) {
        warnings.push("the promoted KvCluster refuses writes: set its maintenance.readOnly to false".to_owned());
    }
    warnings
}

/// Whether the write of a polled status can be skipped, because the stored one is recent and only details have changed.
pub fn can_wait(stored: &KvRestoreStatus, new: &KvRestoreStatus, now: &Time) -> bool {
    let summary = |status: &KvRestoreStatus| {
        let reasons: Vec<_> = status.conditions.iter().map(|condition| condition.reason.clone()).collect();
        (
            reasons,
            status.observed_generation,
            status.restored,
            status.standby.as_ref().map(|standby| standby.loading),
        )
    };
    let is_recent = |time: &Time| (0..StandbyStatus::REFRESH_SECONDS).contains(&(now.0.as_second() - time.0.as_second()));
    let reported_at = stored.standby.as_ref().and_then(|standby| standby.reported_at.as_ref());
    reported_at.is_some_and(is_recent) && summary(stored) == summary(new)
}

/// Returns the Current condition if the standby has become current, has fallen behind, or has a new kind of problem.
pub fn event<'a>(old: &KvRestoreStatus, new: &'a KvRestoreStatus) -> Option<(EventType, &'a Condition)> {
    let before = find(&old.conditions, ConditionType::CURRENT)?;
    let after = find(&new.conditions, ConditionType::CURRENT).filter(|after| after.reason != before.reason)?;
    let is_normal = [Reason::UP_TO_DATE, Reason::LOADING, Reason::CLUSTER_HIBERNATED]
        .map(Reason::as_str)
        .contains(&after.reason.as_str());
    // A promotion always interrupts the Job.
    let has_flipped = before.status != after.status && before.observed_generation == after.observed_generation;
    (has_flipped || !new.failures.is_empty()).then_some((if is_normal { EventType::Normal } else { EventType::Warning }, after))
}
