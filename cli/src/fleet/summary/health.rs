//! Judges a KvCluster by its conditions.

use std::fmt;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kvfleet_crds::{
    KvCluster,
    conditions::{self, ConditionType, Reason},
};
use serde::Serialize;

/// Ordered by the need for attention, most first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Health {
    /// A shard does not serve.
    Unavailable,
    /// Something is missing or stuck, a backup is failing, or a standby is not current.
    Degraded,
    /// The status is absent, outdated or unreadable, or the members cannot be observed.
    #[default]
    Unknown,
    /// The cluster is being formed or changed.
    Progressing,
    Deleting,
    Paused,
    Hibernated,
    Healthy,
}

impl fmt::Display for Health {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

/// A cluster's health with its cause.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Verdict {
    pub health: Health,
    /// One word in CamelCase, usually the reason of a condition.
    pub reason: String,
    pub message: String,
    pub since: Option<Timestamp>,
}

impl Verdict {
    pub(super) fn new(health: Health, reason: &str, message: impl Into<String>) -> Self {
        Verdict {
            health,
            reason: reason.to_owned(),
            message: message.into(),
            since: None,
        }
    }

    pub(super) fn of_condition(health: Health, condition: &Condition) -> Self {
        Verdict {
            since: Some(condition.last_transition_time.0),
            ..Verdict::new(health, &condition.reason, &condition.message)
        }
    }

    /// A cluster is healthy only if Ready is true for the current generation.
    pub(super) fn of(cluster: &KvCluster) -> Self {
        if let Some(deleted) = &cluster.metadata.deletion_timestamp {
            return Verdict {
                since: Some(deleted.0),
                ..Verdict::new(Health::Deleting, "Deleting", "the KvCluster is being deleted")
            };
        }
        let all = cluster.status.as_ref().map_or(&[][..], |status| &status.conditions);
        let with = |type_, status: &str| conditions::find(all, type_).filter(|condition| condition.status == status);
        let has = |condition: &Condition, reasons: &[Reason]| reasons.iter().any(|reason| condition.reason == reason.as_str());
        let degraded = with(ConditionType::DEGRADED, "True");
        let progressing = with(ConditionType::PROGRESSING, "True");
        if let Some(unavailable) = with(ConditionType::AVAILABLE, "False") {
            let is_expected = |step: &&Condition| has(step, &[Reason::FORMING, Reason::WAKING, Reason::HIBERNATING]) && degraded.is_none();
            return match (progressing.filter(is_expected), degraded) {
                (Some(step), _) if !has(unavailable, &[Reason::QUORUM_LOST]) => Verdict::of_condition(Health::Progressing, step),
                _ if has(unavailable, &[Reason::HIBERNATED]) => Verdict::of_condition(Health::Hibernated, unavailable),
                // Degraded says why the group has not formed.
                (_, Some(cause)) if has(unavailable, &[Reason::NOT_FORMED]) => Verdict::of_condition(Health::Unavailable, cause),
                _ => Verdict::of_condition(Health::Unavailable, unavailable),
            };
        }
        if let Some(degraded) = degraded {
            return Verdict::of_condition(Health::Degraded, degraded);
        }
        if let Some(unobserved) = with(ConditionType::AVAILABLE, "Unknown") {
            return Verdict::of_condition(Health::Unknown, unobserved);
        }
        if cluster.spec.maintenance.paused {
            return Verdict::new(
                Health::Paused,
                "Paused",
                "maintenance.paused is set: the operator changes and repairs nothing",
            );
        }
        let Some(ready) = conditions::find(all, ConditionType::READY) else {
            return Verdict::new(
                Health::Unknown,
                "NoStatus",
                "the operator has not reported a status; check that it runs",
            );
        };
        if staleness(cluster).is_some()
            || ready
                .observed_generation
                .is_some_and(|seen| Some(seen) != cluster.metadata.generation)
        {
            return Verdict::new(Health::Unknown, "StaleStatus", "the status describes an earlier spec");
        }
        match progressing {
            Some(step) => Verdict::of_condition(Health::Progressing, step),
            None if ready.status == "True" => Verdict::of_condition(Health::Healthy, ready),
            None => Verdict::of_condition(Health::Unknown, ready),
        }
    }
}

/// Returns a warning if the status does not describe the current spec.
pub(super) fn staleness(cluster: &KvCluster) -> Option<String> {
    let status = cluster.status.as_ref().filter(|status| !status.conditions.is_empty())?;
    let observed = status.observed_generation.unwrap_or(-1);
    let current = cluster.metadata.generation?;
    (observed != current).then(|| {
        format!("the status is stale: it describes generation {observed}, and the spec is at {current}; if this lasts, check the operator")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const READY: [&str; 2] = ["Available True QuorumAvailable", "Ready True Ready"];

    fn health(conditions: &[&str], edit: impl FnOnce(&mut Value)) -> Health {
        let condition = |text: &&str| {
            let words: Vec<_> = text.split(' ').collect();
            json!({"type": words[0], "status": words[1], "reason": words[2], "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"})
        };
        let status = json!({"observedGeneration": 2, "conditions": conditions.iter().map(condition).collect::<Vec<_>>()});
        let mut cluster = json!({"metadata": {"name": "a", "generation": 2}, "spec": {"storage": {"size": "1Gi"}}, "status": status});
        edit(&mut cluster);
        Verdict::of(&serde_json::from_value(cluster).unwrap()).health
    }

    #[test]
    fn cluster_is_healthy_only_with_evidence() {
        assert_eq!(health(&READY, |_| ()), Health::Healthy);
        assert_eq!(
            health(&READY, |cluster| cluster["metadata"]["generation"] = json!(3)),
            Health::Unknown
        );
        assert_eq!(health(&READY, |cluster| cluster["status"] = Value::Null), Health::Unknown);
        assert_eq!(
            health(&READY, |cluster| cluster["spec"]["maintenance"] = json!({"paused": true})),
            Health::Paused
        );
        let delete = |cluster: &mut Value| cluster["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        assert_eq!(health(&READY, delete), Health::Deleting);
        assert_eq!(health(&["Available Unknown MembersUnreachable"], |_| ()), Health::Unknown);
        assert_eq!(health(&[READY[0], "Ready False New"], |_| ()), Health::Unknown);
    }

    #[test]
    fn outage_is_not_hidden_by_a_pause_or_a_step() {
        let lost = ["Available False QuorumLost", "Progressing True Waking"];
        assert_eq!(
            health(&lost, |cluster| cluster["spec"]["maintenance"] = json!({"paused": true})),
            Health::Unavailable
        );
        let forming = ["Available False NotFormed", "Progressing True Forming", "Degraded True PodBlocked"];
        assert_eq!(health(&forming, |_| ()), Health::Unavailable);
        assert_eq!(health(&forming[..2], |_| ()), Health::Progressing);
        assert_eq!(health(&["Available False Hibernated"], |_| ()), Health::Hibernated);
    }
}
