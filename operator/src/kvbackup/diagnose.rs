//! Explains why a kvbackup pod is not created, scheduled or started.

use k8s_openapi::{
    api::{batch::v1::Job, core::v1::Pod},
    jiff::Timestamp,
};
use kube::ResourceExt;

use super::outcome::truncated;
use crate::{
    cluster::{PodState, latest_warning},
    runtime::context::Context,
};

/// Covers the kubelet's first retries of a mount.
const STARTUP_SECONDS: i64 = 15;

/// Whether the pod is so new that its symptoms prove no problem. Its certificate is written while it starts, so its first mount may fail.
pub fn is_new(pod: &Pod) -> bool {
    let created = pod.creation_timestamp();
    created.is_some_and(|created| Timestamp::now().as_second() - created.0.as_second() < STARTUP_SECONDS)
}

/// Returns the reason why the pod does not run, if one is known. It lists events if the pod's status shows none, as for a missing Secret.
pub async fn pod(context: &Context, pod: &Pod) -> Option<String> {
    let namespace = pod.namespace().unwrap_or_default();
    let name = pod.name_any();
    let cause = match state(pod) {
        PodState::Running => None,
        PodState::Blocked(cause) => Some(cause),
        PodState::Starting if is_new(pod) => None,
        PodState::Starting => latest_warning(context, &namespace, "Pod", &name, pod.metadata.uid.as_deref()).await,
    };
    cause.map(|cause| truncated(&format!("pod {name}: {cause}")))
}

/// Returns the reason why an unfinished Job makes no progress, if one is known. `last_pod` is its newest pod.
pub async fn job(context: &Context, job: &Job, last_pod: Option<&Pod>) -> Option<String> {
    if let Some(last_pod) = last_pod {
        return pod(context, last_pod).await;
    }
    let namespace = job.namespace().unwrap_or_default();
    let name = job.name_any();
    let warning = latest_warning(context, &namespace, "Job", &name, job.metadata.uid.as_deref()).await;
    warning.map(|warning| truncated(&format!("Job {name}: {warning}")))
}

/// Also considers the init containers that are waiting.
fn state(pod: &Pod) -> PodState {
    let mut pod = pod.clone();
    if let Some(status) = &mut pod.status {
        let init = status.init_container_statuses.take().into_iter().flatten();
        let waiting = init.filter(|container| container.state.as_ref().is_some_and(|state| state.waiting.is_some()));
        status.container_statuses.get_or_insert_default().extend(waiting);
    }
    PodState::of(&pod)
}
