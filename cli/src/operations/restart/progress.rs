//! Decides from a KvCluster and its pods whether a restart is complete, in progress or stopped.

use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use kube::ResourceExt;
use kvfleet_crds::{
    KvCluster,
    cluster::MemberStatus,
    conditions::{ConditionType, Reason, find},
};

use crate::{
    connect::is_ready,
    error::{Error, Result},
    operations::{
        cluster::{awaiting_operator, check_active, current_status, true_condition},
        wait::Progress,
    },
};

/// The reasons of Degraded with which no member restarts until the user acts.
const BLOCKING: [Reason; 4] = [
    Reason::ROLLOUT_STUCK,
    Reason::MEMBER_FENCED,
    Reason::INVALID_SPEC,
    Reason::STOP_REQUIRED,
];

pub(super) struct ClosedWindow {
    next_opening: Option<Timestamp>,
    pub description: String,
}

/// Returns the maintenance window if status reports it as closed.
pub(super) fn closed_window(cluster: &KvCluster) -> Option<ClosedWindow> {
    cluster.spec.maintenance.window.as_ref()?;
    let window = cluster.status.as_ref()?.maintenance_window.as_ref().filter(|window| !window.open)?;
    let next_opening = window.next_opening.as_ref().map(|time| time.0);
    let opens = next_opening.map_or_else(|| "never opens".to_owned(), |time| format!("opens at {time}"));
    Some(ClosedWindow {
        next_opening,
        description: format!("the maintenance window, which {opens}"),
    })
}

/// A requested restart. The times are those of the API server.
pub(super) struct Rollout {
    pub restarted_at: Timestamp,
    /// The time at which the command stops waiting.
    pub deadline: Timestamp,
}

impl Rollout {
    /// The pods are the evidence of a restart: an operator whose clock is behind `restartedAt` reports the old ones as converged.
    pub(super) fn assess(&self, cluster: &KvCluster, pods: &[Pod]) -> Result<Progress<()>> {
        let members: Vec<_> = cluster
            .status
            .iter()
            .flat_map(|status| &status.shards)
            .flat_map(|shard| &shard.members)
            .collect();
        let restarted = members.iter().filter(|member| self.has_restarted(member, pods)).count();
        let has_all = restarted == members.len() && restarted > 0;
        let tally = format!("{restarted} of {} members restarted", members.len());
        let stopped = |cause: &dyn std::fmt::Display| Error::conflict(format!("{tally}; {cause}; the restart stays requested"));

        if !has_all {
            if cluster
                .spec
                .maintenance
                .restarted_at
                .as_ref()
                .is_none_or(|at| at.0 < self.restarted_at)
            {
                return Err(Error::conflict(format!(
                    "{tally}, but spec.maintenance.restartedAt was reverted, perhaps by a GitOps tool: set it in the manifest"
                )));
            }
            check_active(cluster).map_err(|error| stopped(&error))?;
        }

        let Some(status) = current_status(cluster) else {
            return Ok(Progress::Pending(awaiting_operator(cluster)));
        };
        let is_restarting = status
            .shards
            .iter()
            .flat_map(|shard| &shard.rollout)
            .any(|rollout| rollout.restarting.is_some());
        let progressing = true_condition(&status.conditions, ConditionType::PROGRESSING);
        let is_rolling_out = is_restarting || progressing.is_some_and(|condition| condition.reason == Reason::ROLLING_OUT.as_str());
        let is_available = true_condition(&status.conditions, ConditionType::AVAILABLE).is_some();
        if has_all && is_available && !is_rolling_out {
            return Ok(Progress::Done(()));
        }

        // Waiting ends early if the rollout is blocked, or if its window opens after the deadline.
        let degraded = true_condition(&status.conditions, ConditionType::DEGRADED);
        if let Some(blocker) = degraded.filter(|degraded| BLOCKING.iter().any(|reason| reason.as_str() == degraded.reason)) {
            return Err(Error::other(format!("{tally}; {}: {}", blocker.reason, blocker.message)));
        }
        let opens_too_late = |window: &ClosedWindow| window.next_opening.is_none_or(|time| time > self.deadline);
        if let Some(window) = closed_window(cluster).filter(|window| !has_all && !is_restarting && opens_too_late(window)) {
            let window = window.description;
            return Err(stopped(&format!(
                "the rollout waits for {window}: to restart now, remove spec.maintenance.window"
            )));
        }

        let unavailable = if is_available {
            None
        } else {
            find(&status.conditions, ConditionType::AVAILABLE)
        };
        let details = [progressing, degraded.or(unavailable)].into_iter().flatten();
        let parts: Vec<_> = [tally.as_str()]
            .into_iter()
            .chain(details.map(|detail| detail.message.as_str()))
            .collect();
        Ok(Progress::Pending(parts.join("; ")))
    }

    fn has_restarted(&self, member: &MemberStatus, pods: &[Pod]) -> bool {
        let pod = pods.iter().find(|pod| pod.name_any() == member.pod);
        pod.is_some_and(|pod| {
            let is_new = pod.creation_timestamp().is_some_and(|created| created.0 >= self.restarted_at);
            is_new && is_ready(pod) && member.ready && pod.metadata.deletion_timestamp.is_none()
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    const REQUESTED: &str = "2026-12-01T09:30:00Z";

    /// Assesses a cluster of generation 2 whose status is converged.
    fn assess(observed_generation: i64, pod_created: &str) -> Progress<()> {
        let available = json!({"type": "Available", "status": "True", "reason": "", "message": "", "lastTransitionTime": REQUESTED});
        let cluster = json!({
            "metadata": {"name": "a", "generation": 2},
            "spec": {"storage": {"size": "1Gi"}, "maintenance": {"restartedAt": REQUESTED}},
            "status": {
                "observedGeneration": observed_generation,
                "conditions": [available],
                "shards": [{"index": 0, "members": [{"pod": "a-s0-0", "voter": true, "ready": true}]}],
            },
        });
        let pod = json!({
            "metadata": {"name": "a-s0-0", "creationTimestamp": pod_created},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        let rollout = Rollout {
            restarted_at: REQUESTED.parse().unwrap(),
            deadline: Timestamp::MAX,
        };
        rollout.assess(&from_value(cluster).unwrap(), &[from_value(pod).unwrap()]).unwrap()
    }

    #[test]
    fn restart_is_complete_only_with_new_pods_and_a_current_status() {
        assert_eq!(assess(2, REQUESTED), Progress::Done(()));
        assert_ne!(assess(1, REQUESTED), Progress::Done(()));
        assert_ne!(assess(2, "2026-12-01T09:29:59Z"), Progress::Done(()));
    }
}
