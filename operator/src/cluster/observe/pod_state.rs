//! Derives a [`PodState`] from a pod's status, and whether the pod has ever run or been ready. [`super::blockers`] reads events if the
//! status does not explain enough.

use k8s_openapi::{
    api::core::v1::{ContainerState, ContainerStatus, Pod, PodCondition},
    jiff::Timestamp,
};
use kvfleet_crds::names::NODE_APPLICATION;

/// The kubelet writes both compared timestamps with a resolution of one second.
const TIMESTAMP_TOLERANCE_SECONDS: i64 = 1;
/// The init container that Velero adds to a restored pod. It ends when the pod's volumes have their files.
const RESTORE_CONTAINER: &str = "restore-wait";
const PULL_FAILURE: &str = "cannot be pulled (ImagePullBackOff)";
const UNSCHEDULABLE: &str = "it cannot be scheduled";
/// Parts of the errors of a registry or a kubelet that is slow or throttles. The kubelet retries them.
const TRANSIENT_ERRORS: [&str; 9] = [
    "QPS exceeded",
    "toomanyrequests",
    "Too Many Requests",
    "Service Unavailable",
    "i/o timeout",
    "handshake timeout",
    "timed out",
    "deadline exceeded",
    "context canceled",
];

/// The startup state of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodState {
    /// All containers are running.
    Running,
    /// Not running yet, and the status shows no error.
    Starting,
    /// The pod cannot be scheduled or started, or is crash-looping. Holds the reason, for the user.
    Blocked(String),
}

impl PodState {
    pub fn is_pull_failure(&self) -> bool {
        matches!(self, PodState::Blocked(cause) if cause.contains(PULL_FAILURE))
    }

    /// Whether the pod waits for a node, a volume or an image, which can take minutes on a cloud.
    pub fn is_normal_wait(&self) -> bool {
        match self {
            PodState::Running => false,
            PodState::Starting => true,
            PodState::Blocked(cause) => cause.starts_with(UNSCHEDULABLE) || TRANSIENT_ERRORS.iter().any(|error| cause.contains(error)),
        }
    }

    pub fn of(pod: &Pod) -> Self {
        let Some(status) = &pod.status else { return PodState::Starting };
        if status.phase.as_deref() == Some("Failed") {
            let parts = [status.reason.as_deref(), status.message.as_deref()];
            return PodState::Blocked(format!("it failed: {}", join(parts)));
        }
        if let Some(condition) = condition(pod, "PodScheduled").filter(|condition| condition.status == "False") {
            let parts = [condition.reason.as_deref(), condition.message.as_deref()];
            return PodState::Blocked(format!("{UNSCHEDULABLE}: {}", join(parts)));
        }
        let containers = || status.container_statuses.iter().flatten();
        if let Some(reason) = containers().find_map(waiting_reason) {
            return PodState::Blocked(reason);
        }
        let is_running = |container: &ContainerStatus| container.state.as_ref().is_some_and(|state| state.running.is_some());
        match containers().next() {
            Some(_) if containers().all(is_running) => PodState::Running,
            _ => PodState::Starting,
        }
    }
}

/// Whether the pod has never been ready. The kubelet first writes the Ready condition when it starts the pod, and the transition time
/// changes only with the condition's status. So a pod that was ready has a transition time after its start time.
pub fn never_ready(pod: &Pod) -> bool {
    let Some(ready) = condition(pod, "Ready") else { return true };
    if ready.status == "True" {
        return false;
    }
    let started = pod.status.as_ref().and_then(|status| status.start_time.as_ref());
    match (&ready.last_transition_time, started) {
        (Some(transition), Some(started)) => transition.0.as_second() - started.0.as_second() <= TIMESTAMP_TOLERANCE_SECONDS,
        // No kubelet has started the pod.
        (_, None) => true,
        (None, Some(_)) => false,
    }
}

/// Whether no container of the pod has ever run, so that it cannot hold data in memory.
pub fn never_ran(pod: &Pod) -> bool {
    let containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    containers.into_iter().all(|container| {
        let states = [&container.state, &container.last_state];
        let ran = |state: &&Option<ContainerState>| {
            state
                .as_ref()
                .is_some_and(|state| state.running.is_some() || state.terminated.is_some())
        };
        container.restart_count == 0 && !states.iter().any(ran)
    })
}

/// Whether the pod is in a final phase, so that none of its containers runs again.
pub fn has_ended(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// Whether the pod has run, and still has the init container of its restore. A reboot of the node runs that container again, and it then
/// waits forever (velero-io/velero#8018).
pub fn has_stale_restore_container(pod: &Pod) -> bool {
    has_restore_container(pod) && !never_ran(pod)
}

fn has_restore_container(pod: &Pod) -> bool {
    let mut init = pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten());
    init.any(|container| container.name == RESTORE_CONTAINER)
}

/// Whether a restore tool holds the pod back until it has filled the volume. A replacement would start on incomplete files.
pub fn is_filling(pod: &Pod) -> bool {
    let mut containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let awaits_init = |container: &ContainerStatus| {
        let reason = container.state.as_ref().and_then(|state| state.waiting.as_ref()?.reason.as_deref());
        reason == Some("PodInitializing")
    };
    has_restore_container(pod) && never_ran(pod) && containers.all(awaits_init)
}

/// Returns the earliest start of the member's container that the status still shows.
pub fn started(pod: &Pod) -> Option<Timestamp> {
    let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
    let member = containers.iter().find(|container| container.name == NODE_APPLICATION)?;
    let starts = [&member.state, &member.last_state].into_iter().flatten().filter_map(|state| {
        let running = state.running.as_ref().and_then(|running| running.started_at.as_ref());
        running.or_else(|| state.terminated.as_ref()?.started_at.as_ref())
    });
    starts.map(|at| at.0).min()
}

fn condition<'a>(pod: &'a Pod, type_: &str) -> Option<&'a PodCondition> {
    let conditions = pod.status.as_ref()?.conditions.iter().flatten();
    conditions.into_iter().find(|condition| condition.type_ == type_)
}

/// Describes why a container cannot run. The kubelet's message changes with each attempt (`ErrImagePull`, then `ImagePullBackOff` with a
/// growing delay), so only the stable part is kept, and status is written once.
fn waiting_reason(container: &ContainerStatus) -> Option<String> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let message = waiting.message.as_deref().unwrap_or_default();
    match waiting.reason.as_deref()? {
        "" | "ContainerCreating" | "PodInitializing" => None,
        "ErrImagePull" | "ImagePullBackOff" | "ImageInspectError" | "RegistryUnavailable" => {
            let cause = message.split_once("ErrImagePull: ").map_or(message, |(_, cause)| cause);
            let cause = if cause.starts_with("Back-off") { "" } else { cause };
            Some(join([Some(&format!("its image {} {PULL_FAILURE}", container.image)), Some(cause)]))
        }
        "CrashLoopBackOff" => {
            let last = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
            if last.is_some_and(|terminated| terminated.reason.as_deref() == Some("OOMKilled")) {
                return Some("its process repeatedly runs out of memory (OOMKilled): raise resources.limits.memory".to_owned());
            }
            let code = last.map_or_else(String::new, |terminated| format!(" with exit code {}", terminated.exit_code));
            Some(format!(
                "its process exits repeatedly{code} (CrashLoopBackOff): see `kubectl logs --previous`"
            ))
        }
        reason => Some(join([Some(&format!("it cannot be started: {reason}")), Some(message)])),
    }
}

fn join<const N: usize>(parts: [Option<&str>; N]) -> String {
    let present: Vec<&str> = parts.into_iter().flatten().filter(|part| !part.is_empty()).collect();
    present.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(status: &str) -> Pod {
        serde_yaml::from_str(&format!("{{metadata: {{name: prod-s0-0}}, status: {{{status}}}}}")).unwrap()
    }

    fn waiting(reason: &str, message: &str) -> Pod {
        pod(&format!(
            "containerStatuses: [{{name: kvnode, image: 'x:nope', imageID: '', ready: false, restartCount: 0, \
             state: {{waiting: {{reason: {reason}, message: '{message}'}}}}}}]"
        ))
    }

    fn blocked_reason(pod: &Pod) -> String {
        match PodState::of(pod) {
            PodState::Blocked(why) => why,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn oom_kill_names_memory_limit() {
        let killed = pod(
            "containerStatuses: [{name: kvnode, image: x, imageID: '', ready: false, restartCount: 2, \
             state: {waiting: {reason: CrashLoopBackOff}}, lastState: {terminated: {exitCode: 137, reason: OOMKilled}}}]",
        );
        assert!(blocked_reason(&killed).contains("raise resources.limits.memory"));
    }

    #[test]
    fn blocked_pod_reports_its_cause() {
        let unschedulable =
            pod("conditions: [{type: PodScheduled, status: 'False', reason: Unschedulable, message: '0/1 nodes are available'}]");
        for (pod, expected) in [
            (unschedulable, "0/1 nodes are available"),
            (waiting("CreateContainerConfigError", "secret not found"), "secret not found"),
            (waiting("InvalidImageName", "bad"), "InvalidImageName"),
            (waiting("CrashLoopBackOff", "back-off 10s"), "kubectl logs --previous"),
            (pod("phase: Failed, reason: Evicted, message: 'low on memory'"), "low on memory"),
        ] {
            assert!(blocked_reason(&pod).contains(expected), "{}", blocked_reason(&pod));
        }
    }

    #[test]
    fn image_pull_retries_have_stable_message() {
        let first = blocked_reason(&waiting("ErrImagePull", "manifest unknown"));
        assert!(first.contains("x:nope") && first.contains("manifest unknown"), "{first}");
        assert_eq!(
            blocked_reason(&waiting(
                "ImagePullBackOff",
                "Back-off pulling image x: ErrImagePull: manifest unknown"
            )),
            first
        );
        assert!(!blocked_reason(&waiting("ImagePullBackOff", "Back-off pulling image x")).contains("Back-off"));
    }

    #[test]
    fn throttled_pull_is_a_normal_wait_but_missing_image_is_not() {
        for (pod, is_normal) in [
            (pod("conditions: [{type: PodScheduled, status: 'False'}]"), true),
            (waiting("ContainerCreating", ""), true),
            (waiting("ErrImagePull", "pull QPS exceeded"), true),
            (
                waiting("ImagePullBackOff", "Back-off pulling image x: ErrImagePull: 429 Too Many Requests"),
                true,
            ),
            (waiting("ErrImagePull", "manifest unknown"), false),
            (waiting("CrashLoopBackOff", ""), false),
        ] {
            assert_eq!(PodState::of(&pod).is_normal_wait(), is_normal, "{:?}", PodState::of(&pod));
        }
    }

    #[test]
    fn starting_pod_is_not_blocked() {
        assert_eq!(PodState::of(&waiting("ContainerCreating", "")), PodState::Starting);
        assert_eq!(PodState::of(&pod("")), PodState::Starting);
        let running =
            pod("containerStatuses: [{name: kvnode, image: x, imageID: '', ready: false, restartCount: 0, state: {running: {}}}]");
        assert_eq!(PodState::of(&running), PodState::Running);
    }

    #[test]
    fn never_ran_is_false_after_any_start() {
        let with = |states: &str, restarts: u32| {
            pod(&format!(
                "containerStatuses: [{{name: kvnode, image: x, imageID: '', ready: false, restartCount: {restarts}, {states}}}]"
            ))
        };
        assert!(never_ran(&pod("")), "it cannot be scheduled");
        assert!(never_ran(&waiting("ImagePullBackOff", "")));
        assert!(!never_ran(&with("state: {running: {}}", 0)));
        assert!(!never_ran(&with(
            "state: {waiting: {}}, lastState: {terminated: {exitCode: 137}}",
            1
        )));
        assert!(!never_ran(&with("state: {waiting: {}}", 1)), "its last state is not recorded");
    }

    #[test]
    fn never_ready_is_false_after_pod_was_ready() {
        let at = |status: &str, transition: &str| {
            pod(&format!(
                "startTime: '2026-01-01T00:00:00Z', conditions: [{{type: Ready, status: '{status}', lastTransitionTime: '{transition}'}}]"
            ))
        };
        assert!(never_ready(&at("False", "2026-01-01T00:00:00Z")));
        assert!(
            !never_ready(&at("False", "2026-01-01T00:00:09Z")),
            "it was ready and is not any more"
        );
        assert!(!never_ready(&at("True", "2026-01-01T00:00:09Z")));
        assert!(
            never_ready(&pod("conditions: [{type: PodScheduled, status: 'False'}]")),
            "it is not scheduled"
        );
    }
}
