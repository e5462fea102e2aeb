//! Finds out why pods are not created, scheduled, started or deleted, from their status or else from the latest warning events of the
//! StatefulSet, pod or PVC.
//!
//! A shard whose pods all run costs no request. Otherwise each [`RECHECK_INTERVAL`] costs at most one list of [`MAX_EVENTS`] events for the
//! StatefulSet, and two requests for each of up to seven pods.

use std::time::{Duration, Instant};

use k8s_openapi::{
    api::core::v1::{Event, Pod},
    jiff::Timestamp,
};
use kube::{Api, ResourceExt, api::ListParams};
use kvfleet_crds::names::{ClusterNames, Labels};

use super::{Member, Observed, pod_state::PodState};
use crate::{error::chain, runtime::context::Context};

/// Delay before pods are diagnosed. Most pods have started by then.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(3);
const RECHECK_INTERVAL: Duration = Duration::from_secs(4);
/// Maximum number of warnings that are read per object. Kubernetes aggregates repetitions into one event.
const MAX_EVENTS: u32 = 20;
/// An older warning is obsolete, because the StatefulSet controller retries within 17 minutes.
const MAX_EVENT_AGE_SECONDS: i64 = 20 * 60;
/// Warnings with one cause arrive in a burst, one for each pod.
const BURST_SECONDS: i64 = 30;
/// Time after the end of its grace period for which a pod may still exist without being reported.
const DELETION_MARGIN_SECONDS: i64 = 10;

/// The reason why a pod is not running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodBlocker {
    pub pod: String,
    pub cause: String,
}

/// The diagnosis that is kept between reconciles.
#[derive(Debug, Default)]
pub struct BlockerCache {
    /// Start of the current period in which some pod is not running.
    since: Option<Instant>,
    /// The time and the result of the last diagnosis.
    cached: Option<(Instant, Vec<PodBlocker>)>,
}

impl BlockerCache {
    pub fn last_found(&self) -> &[PodBlocker] {
        self.cached.as_ref().map_or(&[], |(_, blockers)| blockers)
    }
}

/// Returns the blockers of the first `count` pods, and of any pod whose deletion is overdue.
pub async fn find(context: &Context, observed: &Observed, count: u32, cache: &mut BlockerCache) -> Vec<PodBlocker> {
    let mut blockers = find_not_running(context, observed, count, cache).await;

    let terminating = observed
        .members
        .iter()
        .filter(|member| member.pod_info.as_ref().is_some_and(|pod| pod.deleting));
    for member in terminating {
        let pods = context.caches.pods(&observed.key());
        let pod = pods.iter().find(|pod| pod.name_any() == member.pod);
        let cause = pod.and_then(|pod| overdue_deletion(pod, observed.now));
        blockers.extend(cause.map(|cause| PodBlocker {
            pod: member.pod.clone(),
            cause,
        }));
    }
    blockers
}

/// Returns what keeps a terminating pod. The deletion timestamp is the end of the grace period, which the kubelet sets to 0 once the
/// containers have stopped.
fn overdue_deletion(pod: &Pod, now: Timestamp) -> Option<String> {
    let deadline = pod.metadata.deletion_timestamp.as_ref()?.0;
    if now.as_second() - deadline.as_second() < DELETION_MARGIN_SECONDS {
        return None;
    }

    if pod.metadata.deletion_grace_period_seconds == Some(0) {
        let finalizers = Some(pod.finalizers()).filter(|finalizers| !finalizers.is_empty())?.join(", ");
        return Some(format!(
            "it is deleted, but finalizers keep it ({finalizers}): check the controllers that own them"
        ));
    }

    let node = pod.spec.as_ref()?.node_name.as_ref()?;
    Some(format!(
        "it is deleted, but the node {node} has not confirmed that it has stopped: check that node and its kubelet"
    ))
}

/// Returns nothing during the startup grace period.
async fn find_not_running(context: &Context, observed: &Observed, count: u32, cache: &mut BlockerCache) -> Vec<PodBlocker> {
    let pending: Vec<&Member> = not_running(observed, count).collect();
    if pending.is_empty() {
        *cache = BlockerCache::default();
        return Vec::new();
    }
    let since = *cache.since.get_or_insert_with(Instant::now);
    if since.elapsed() < STARTUP_GRACE_PERIOD {
        return Vec::new();
    }
    match &cache.cached {
        Some((at, blockers)) if at.elapsed() < RECHECK_INTERVAL => {
            // Drop the cached blockers of pods that have started since.
            let is_pending = |blocker: &&PodBlocker| pending.iter().any(|member| member.pod == blocker.pod);
            blockers.iter().filter(is_pending).cloned().collect()
        }
        _ => {
            let found = diagnose(context, observed, &pending).await;
            cache.cached = Some((Instant::now(), found.clone()));
            found
        }
    }
}

/// Returns the members whose pod is neither running nor terminating.
fn not_running(observed: &Observed, count: u32) -> impl Iterator<Item = &Member> {
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    observed.members.iter().take(count).filter(|member| match &member.pod_info {
        None => true,
        Some(pod) => !pod.deleting && pod.state != PodState::Running,
    })
}

async fn diagnose(context: &Context, observed: &Observed, pending: &[&Member]) -> Vec<PodBlocker> {
    let namespace = observed.namespace();
    let names = observed.names();
    let warnings = async |kind: &str, name: &str, uid: Option<&str>| latest_warning(context, &namespace, kind, name, uid).await;
    let mut set_warning: Option<Option<String>> = None;
    let mut found = Vec::new();
    for member in pending {
        let cause = match member.pod_info.as_ref().map(|pod| (&pod.state, pod.uid.as_deref())) {
            None if let Some(cause) = unlabelled(context, observed, &member.pod).await => Some(cause),
            // The StatefulSet's events explain why pods are not created. The reason is the same for all pods.
            None => {
                if set_warning.is_none() {
                    let set = (namespace.clone(), names.stateful_set(names.shard()));
                    let uid = context.caches.stateful_set(&set).and_then(|set| set.uid());
                    set_warning = Some(warnings("StatefulSet", &set.1, uid.as_deref()).await);
                }
                set_warning.clone().flatten()
            }
            Some((PodState::Starting, uid)) => warnings("Pod", &member.pod, uid).await.or_else(|| unscheduled(observed, member)),
            Some((PodState::Blocked(cause), _)) if cause.contains("PersistentVolumeClaim") => {
                let claim = ClusterNames::claim_of(&member.pod);
                let claim_warning = warnings("PersistentVolumeClaim", &claim, None).await;
                Some(claim_warning.map_or_else(|| cause.clone(), |claim_warning| format!("{cause}; {claim}: {claim_warning}")))
            }
            Some((PodState::Blocked(cause), _)) => Some(cause.clone()),
            Some((PodState::Running, _)) => None,
        };
        found.extend(cause.map(|cause| PodBlocker {
            pod: member.pod.clone(),
            cause,
        }));
    }
    found
}

/// A scheduler that does not exist leaves neither a condition nor an event.
fn unscheduled(observed: &Observed, member: &Member) -> Option<String> {
    let scheduler = observed.cluster.spec.scheduler_name.as_ref()?;
    let has_no_node = member.pod_info.as_ref()?.node.is_none();
    has_no_node.then(|| format!("the scheduler {scheduler} has not placed it yet: check that it runs, or correct schedulerName"))
}

/// Detects a pod that has lost a label. The cache omits it, and its name keeps the StatefulSet from creating another.
async fn unlabelled(context: &Context, observed: &Observed, pod: &str) -> Option<String> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), &observed.namespace());
    let live = api.get_metadata_opt(pod).await.ok()??;
    let command = command_to_restore("pod", &live, &observed.names().shard_labels(observed.shard))?;
    Some(format!(
        "a pod of this name lacks the labels of a member: if it is one, run `{command}`"
    ))
}

/// Returns the message of a recent warning event of an object.
pub async fn latest_warning(context: &Context, namespace: &str, kind: &str, name: &str, uid: Option<&str>) -> Option<String> {
    let mut selector = format!("type=Warning,involvedObject.kind={kind},involvedObject.name={name}");
    if let Some(uid) = uid {
        selector.push_str(&format!(",involvedObject.uid={uid}"));
    }
    let api: Api<Event> = Api::namespaced(context.client.clone(), namespace);
    match api.list(&ListParams::default().fields(&selector).limit(MAX_EVENTS)).await {
        Ok(events) => latest(&events.items, Timestamp::now()),
        Err(error) => {
            tracing::debug!(namespace, kind, name, error = %chain(&error), "cannot list the object's events");
            None
        }
    }
}

/// Returns one message of the latest burst. The choice is deterministic, so that status does not change with each repetition. `Failed`
/// events are skipped: the pod's status describes a failure to pull, create or start a container better, a moment later.
fn latest(events: &[Event], now: Timestamp) -> Option<String> {
    let relevant: Vec<&Event> = events.iter().filter(|event| event.reason.as_deref() != Some("Failed")).collect();
    let at = |event: &Event| {
        let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
        let once = event.event_time.as_ref();
        let last = event.last_timestamp.as_ref().map(|time| time.0.as_second());
        [series.map(|time| time.0.as_second()), once.map(|time| time.0.as_second()), last]
            .into_iter()
            .flatten()
            .max()
            .unwrap_or(i64::MIN)
    };
    let last = relevant
        .iter()
        .map(|event| at(event))
        .max()
        .filter(|last| now.as_second() - last <= MAX_EVENT_AGE_SECONDS)?;
    let burst = relevant.iter().filter(|event| last - at(event) <= BURST_SECONDS);
    burst
        .filter_map(|event| event.message.clone())
        .filter(|message| !message.is_empty())
        .min()
}

/// Returns the `kubectl` command that restores the missing labels of `object`, if any. `kind` is the kind as `kubectl` accepts it.
/// The caches omit such an object and the operator may not write to it, so a user has to.
pub fn command_to_restore(kind: &str, object: &impl ResourceExt, expected: &Labels) -> Option<String> {
    let missing = expected.iter().filter(|(key, value)| object.labels().get(*key) != Some(value));
    let missing: Vec<String> = missing.map(|(key, value)| format!("{key}={value}")).collect();
    (!missing.is_empty()).then(|| format!("kubectl label --overwrite {kind} {} {}", object.name_any(), missing.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(message: &str, at: &str) -> Event {
        serde_yaml::from_str(&format!(
            "{{metadata: {{name: e}}, involvedObject: {{}}, message: '{message}', lastTimestamp: '{at}'}}"
        ))
        .unwrap()
    }

    #[test]
    fn overdue_deletion_names_the_finalizer_or_the_node() {
        let deadline: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        let cause = |grace: u32, late: u64| {
            let metadata = format!("deletionTimestamp: '{deadline}', deletionGracePeriodSeconds: {grace}, finalizers: [example.org/hold]");
            let pod = serde_yaml::from_str(&format!("{{metadata: {{{metadata}}}, spec: {{nodeName: worker, containers: []}}}}")).unwrap();
            overdue_deletion(&pod, deadline + Duration::from_secs(late))
        };

        assert_eq!(cause(0, 9), None);
        assert!(cause(0, 10).unwrap().contains("finalizers keep it (example.org/hold)"));
        assert!(cause(30, 10).unwrap().contains("the node worker has not confirmed"));
    }

    #[test]
    fn only_latest_recent_burst_of_warnings_counts() {
        let now: Timestamp = "2026-01-01T01:00:00Z".parse().unwrap();
        let events = [
            event("a: over", "2026-01-01T00:50:00Z"),
            event("c: second of the burst", "2026-01-01T00:59:01Z"),
            event("b: first of the burst", "2026-01-01T00:59:00Z"),
        ];
        assert_eq!(latest(&events, now).as_deref(), Some("b: first of the burst"));
        assert_eq!(latest(&[event("old", "2026-01-01T00:30:00Z")], now), None);
        assert_eq!(latest(&[], now), None);
        let mut failed = event("Error: ErrImagePull", "2026-01-01T00:59:30Z");
        failed.reason = Some("Failed".to_owned());
        assert_eq!(
            latest(&[failed, events[1].clone()], now),
            events[1].message,
            "the pod's status has a better message"
        );
    }
}
