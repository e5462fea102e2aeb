//! Reads the result of a finished Job from its conditions and from the termination message of its last pod.

use std::sync::Arc;

use k8s_openapi::{
    api::{
        batch::v1::Job,
        core::v1::{ContainerStateTerminated, Pod},
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use kube::ResourceExt;
use kvfleet_api::backup::{Failure, FailureReason, RestoreStatus};
use kvfleet_crds::names::BACKUP_APPLICATION;

use super::job::EXIT_USAGE;
use crate::runtime::apply::adoption::controller;

/// Maximum length of text from a pod in a condition.
const MAX_MESSAGE_CHARS: usize = 600;

/// The result of a finished Job.
#[derive(Clone, Debug, PartialEq)]
pub struct JobOutcome {
    pub time: Option<Time>,
    /// `None` if the pod is gone or wrote no report.
    pub report: Option<RestoreStatus>,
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

/// Returns the result, or `None` while the Job runs. `pods` may include those of other Jobs.
pub fn outcome(job: &Job, pods: &[Arc<Pod>]) -> Option<JobOutcome> {
    let mut conditions = job.status.as_ref()?.conditions.iter().flatten();
    let end = conditions.find(|condition| condition.status == "True" && matches!(condition.type_.as_str(), "Complete" | "Failed"))?;
    let pod = last_pod(job, pods);
    let exit = pod.and_then(termination);
    // The pod cache may lag behind the Job cache. After a deadline, the pod is deleted and may never end.
    let has_ended = |pod: &Pod| {
        matches!(
            pod.status.as_ref().and_then(|status| status.phase.as_deref()),
            Some("Succeeded" | "Failed")
        )
    };
    if exit.is_none() && pod.is_some_and(|pod| !has_ended(pod)) && end.reason.as_deref() != Some("DeadlineExceeded") {
        return None;
    }
    let report = pod.and_then(report);
    let reported = report.as_ref().and_then(|report| report.failures.first()).cloned();
    let unreported = || match exit.filter(|exit| exit.exit_code != 0) {
        Some(exit) => exit_failure(exit),
        None => failure(
            FailureReason::Internal,
            format!("the Job failed: {}", end.message.as_deref().unwrap_or("see its events")),
        ),
    };
    Some(JobOutcome {
        time: end.last_transition_time.clone(),
        failure: reported.or_else(|| (end.type_ == "Failed").then(unreported)),
        report,
    })
}

/// Returns the report of a pod that has ended, such as an attempt that the Job retries.
pub fn report(pod: &Pod) -> Option<RestoreStatus> {
    let report: RestoreStatus = serde_json::from_str(termination(pod)?.message.as_ref()?).ok()?;
    // A JSON log line, which the kubelet uses if there is no report, would parse as an empty report.
    (report != RestoreStatus::default()).then_some(report)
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

fn termination(pod: &Pod) -> Option<&ContainerStateTerminated> {
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let container = containers.find(|container| container.name == BACKUP_APPLICATION)?;
    container.state.as_ref()?.terminated.as_ref()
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
