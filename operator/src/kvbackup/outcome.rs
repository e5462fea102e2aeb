//! Reads the result of a Job from the exit and the termination message of `kvbackup` in its last pod, or else from its conditions.

use std::sync::Arc;

use k8s_openapi::{
    api::{
        batch::v1::Job,
        core::v1::{ContainerStateTerminated, ContainerStatus, Pod},
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use kube::ResourceExt;
use kvfleet_api::backup::{Failure, FailureReason, RestoreReport};
use kvfleet_crds::names::BACKUP_APPLICATION;

use super::job::{self, EXIT_USAGE};
use crate::{cluster::has_ended, runtime::apply::adoption::controller};

/// Maximum length of text from a pod in a condition.
const MAX_MESSAGE_CHARS: usize = 600;

/// The result of a finished Job.
#[derive(Clone, Debug, PartialEq)]
pub struct JobOutcome {
    pub time: Option<Time>,
    /// `None` if the pod is gone or wrote no report.
    pub report: Option<RestoreReport>,
    /// `None` if the Job succeeded. Otherwise the first failure of the report, or one that describes how the Job ended.
    pub failure: Option<Failure>,
}

/// Returns the newest of `pods` that belongs to the Job.
pub fn last_pod<'a>(job: &Job, pods: &'a [Arc<Pod>]) -> Option<&'a Pod> {
    let own = pods
        .iter()
        .filter(|pod| controller(&pod.metadata).map(|owner| &owner.uid) == job.metadata.uid.as_ref());
    own.max_by_key(|pod| pod.creation_timestamp()).map(Arc::as_ref)
}

/// Returns the result, or `None` while kvbackup runs or the Job may retry it. `pods` may include those of other Jobs.
///
/// If the Job has no [`job::end`], the caller must store the result, and then delete the Job.
pub fn outcome(job: &Job, pods: &[Arc<Pod>]) -> Option<JobOutcome> {
    let pod = last_pod(job, pods);
    let Some(end) = job::end(job) else {
        return pod.filter(|pod| is_held_by_sidecar(pod)).and_then(of_exit);
    };
    if let Some(outcome) = pod.and_then(of_exit) {
        return Some(outcome);
    }
    // The pod cache may lag behind the Job cache. After a deadline, the pod is deleted and may never end.
    if pod.is_some_and(|pod| !has_ended(pod)) && end.reason.as_deref() != Some("DeadlineExceeded") {
        return None;
    }
    let message = format!("the Job failed: {}", end.message.as_deref().unwrap_or("see its events"));
    Some(JobOutcome {
        time: end.last_transition_time.clone(),
        failure: (end.type_ == "Failed").then(|| failure(FailureReason::Internal, message)),
        report: None,
    })
}

/// Ignores the exit codes of other containers, which can fail a Job whose work is done.
fn of_exit(pod: &Pod) -> Option<JobOutcome> {
    let exit = termination(pod)?;
    let report = report(pod);
    let reported = report.as_ref().and_then(|report| report.failures.first()).cloned();
    Some(JobOutcome {
        time: exit.finished_at.clone(),
        failure: reported.or_else(|| (exit.exit_code != 0).then(|| exit_failure(exit))),
        report,
    })
}

/// Whether another container keeps the pod from ending. An evicted pod ends by itself, and its Job decides whether that counts.
fn is_held_by_sidecar(pod: &Pod) -> bool {
    let mut containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && containers.any(|container| container.state.as_ref().is_none_or(|state| state.terminated.is_none()))
}

/// Returns the report of a pod that has ended, such as an attempt that the Job retries.
pub fn report(pod: &Pod) -> Option<RestoreReport> {
    let report: RestoreReport = serde_json::from_str(termination(pod)?.message.as_ref()?).ok()?;
    // A JSON log line, which the kubelet uses if there is no report, would parse as an empty report.
    (report != RestoreReport::default()).then_some(report)
}

/// Formats a failure for a condition or an event.
pub fn describe(failure: &Failure) -> String {
    let tenant = failure.tenant.as_ref().map(|tenant| format!("tenant {tenant}: "));
    truncated(&format!("{}{}", tenant.unwrap_or_default(), failure.message))
}

/// Bounds the length of text that a pod has sent.
pub fn truncated(text: &str) -> String {
    text.chars().take(MAX_MESSAGE_CHARS).collect()
}

/// Returns the status of the container `kvbackup`. An injected container may come before it.
pub fn container(pod: &Pod) -> Option<&ContainerStatus> {
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    containers.find(|container| container.name == BACKUP_APPLICATION)
}

fn termination(pod: &Pod) -> Option<&ContainerStateTerminated> {
    container(pod)?.state.as_ref()?.terminated.as_ref()
}

fn exit_failure(exit: &ContainerStateTerminated) -> Failure {
    if exit.reason.as_deref() == Some("OOMKilled") {
        let message = "kvbackup ran out of memory (OOMKilled): raise pod.resources.limits.memory";
        return failure(FailureReason::Internal, message.to_owned());
    }
    match exit
        .message
        .as_deref()
        .and_then(|log| log.lines().find(|line| line.starts_with("error")))
    {
        Some(line) if exit.exit_code == EXIT_USAGE => {
            failure(FailureReason::InvalidArgument, format!("kvbackup rejected its arguments: {line}"))
        }
        _ => failure(
            FailureReason::Internal,
            format!("kvbackup exited with code {} and no report: see the Job's log", exit.exit_code),
        ),
    }
}

fn failure(reason: FailureReason, message: String) -> Failure {
    Failure {
        tenant: None,
        reason,
        message,
    }
}
