//! Composes and writes the status of a KvBackup, and derives events from its changes.

use std::time::Duration;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
    runtime::events::EventType,
};
use kvfleet_crds::{
    GROUP, KvBackup, KvBackupStatus, KvCluster, VERSION,
    conditions::{ConditionStatus, ConditionType, Observation, Reason, find, transition},
    names::MANAGER,
};
use serde_json::json;

use super::progress::Progress;
use crate::{
    error::{Error, chain},
    expiry,
    runtime::context::Context,
};

/// Reasons that need no attention.
const NORMAL_REASONS: [Reason; 4] = [Reason::UP_TO_DATE, Reason::FIRST_FULL, Reason::SUSPENDED, Reason::DRILL_PASSED];

/// The state of the agent that the operator has requested.
pub enum Activity {
    Running {
        max_lag: Duration,
    },
    /// No agent runs with the current spec.
    Stopped(Reason, String),
    /// No agent runs until this KvRestore has promoted a tenant.
    Standby(String),
    /// The cluster is below the floor, so an agent is neither changed nor polled. Holds the cause.
    StopRequired(String),
}

impl Activity {
    pub fn failed(error: &Error) -> Self {
        let reason = match error {
            Error::InvalidSpec { .. } => Reason::INVALID_SPEC,
            Error::NotOwned { .. } => Reason::OBJECT_NOT_OWNED,
            Error::Halted { reason, .. } => *reason,
            _ => Reason::APPLY_FAILED,
        };
        Activity::Stopped(reason, chain(error))
    }
}

/// Returns the stored status, without the facts about an earlier repository or cluster.
pub fn baseline(backup: &KvBackup, cluster: Option<&KvCluster>) -> KvBackupStatus {
    let stored = backup.status.clone().unwrap_or_default();
    let repository = Some(backup.spec.repository.to_string());
    // The id outlives a deleted cluster, because a restore may need it.
    let cluster_id = cluster.and_then(|cluster| cluster.status.as_ref()?.cluster_id.clone());
    let cluster_id = cluster_id.or_else(|| stored.cluster_id.clone());
    if (&repository, &cluster_id) == (&stored.repository, &stored.cluster_id) {
        return stored;
    }
    KvBackupStatus {
        conditions: stored.conditions,
        repository,
        cluster_id,
        ..KvBackupStatus::default()
    }
}

/// Updates the fields that come from the agent, and returns the Current condition.
pub fn update(status: &mut KvBackupStatus, activity: &Activity, progress: &Progress, now: Timestamp) -> Observation {
    let (current, max_lag) = match activity {
        Activity::Running { max_lag } => (progress.condition(*max_lag), *max_lag),
        Activity::Stopped(reason, message) => (Observation::new(ConditionType::CURRENT, false, *reason, message), Duration::ZERO),
        Activity::StopRequired(cause) => {
            let message = format!("a running agent continues, but the operator neither updates nor monitors it: {cause}");
            let current = Observation::new(ConditionType::CURRENT, ConditionStatus::Unknown, Reason::STOP_REQUIRED, message);
            (current, Duration::ZERO)
        }
        Activity::Standby(restore) => {
            // A standby has no writes of its own, so the lag counts from the promotion.
            status.behind_since = None;
            let message = format!("the KvCluster is a standby: its backup starts once the KvRestore {restore} has promoted a tenant");
            return Observation::new(ConditionType::CURRENT, false, Reason::SUSPENDED, message);
        }
    };
    // The point of a backup that was current before the operator started is unknown. Assume that `maxLag` has passed, so that alerts fire.
    let was_current = find(&status.conditions, ConditionType::CURRENT).is_some_and(|old| old.status == "True");
    let assumed = if was_current && status.last_full.is_some() {
        now.checked_sub(max_lag).ok()
    } else {
        None
    };
    let since = status
        .behind_since
        .take()
        .map(|time| time.0)
        .or(progress.behind_since())
        .or(assumed);
    status.behind_since = (current.status != ConditionStatus::True).then(|| time(since.unwrap_or(now)));
    status.earliest_point = progress.earliest_point().or(status.earliest_point.take());
    if let Some(clusters) = progress.earlier_clusters() {
        status.earlier_clusters = clusters;
    }
    status.last_full = progress.last_full().or(status.last_full.take());
    current
}

/// Sets the conditions to `observations`, followed by Ready, which has the reason of the first that is false or cannot be monitored.
pub fn set_conditions(status: &mut KvBackupStatus, mut observations: Vec<Observation>, generation: Option<i64>, now: Timestamp) {
    let is_cause = |observation: &&Observation| observation.status == ConditionStatus::False || observation.reason == Reason::STOP_REQUIRED;
    let ready = match observations.iter().find(is_cause) {
        Some(cause) => Observation::new(ConditionType::READY, false, cause.reason, &cause.message),
        None => Observation::new(
            ConditionType::READY,
            true,
            Reason::READY,
            "the backup is current, and no drill has failed or is overdue",
        ),
    };
    observations.push(ready);
    status.conditions = transition(&status.conditions, observations, generation, &time(now));
    status.observed_generation = generation;
}

/// Truncates to the resolution that the API server stores.
pub fn time(at: Timestamp) -> Time {
    Time(Timestamp::from_second(at.as_second()).unwrap_or(at))
}

/// Writes the status, and fails with a conflict if the KvBackup has changed since it was cached.
pub async fn write(context: &Context, backup: &KvBackup, status: &KvBackupStatus) -> Result<(), Error> {
    let namespace = backup.namespace().unwrap_or_default();
    let name = backup.name_any();
    let patch = json!({
        "apiVersion": format!("{GROUP}/{VERSION}"),
        "kind": "KvBackup",
        "metadata": { "name": name, "resourceVersion": backup.resource_version() },
        "status": status,
    });
    Api::<KvBackup>::namespaced(context.client.clone(), &namespace)
        .patch_status(&name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(patch))
        .await
        .map(drop)
        .map_err(Error::kubernetes(format!("write the status of KvBackup {namespace}/{name}")))
}

pub struct BackupEvent {
    pub type_: EventType,
    pub reason: String,
    pub action: &'static str,
    pub note: String,
}

/// Returns an event for a new reason of Current, a task that keeps failing, an expiring CA, and a drill that has ended or is overdue.
pub fn events(old: &KvBackupStatus, new: &KvBackupStatus) -> Vec<BackupEvent> {
    let changed =
        |type_| find(&new.conditions, type_).filter(|now| find(&old.conditions, type_).is_none_or(|was| was.reason != now.reason));
    let mut events = Vec::new();
    // Every new agent is silent until its pod has started.
    let is_first = find(&old.conditions, ConditionType::CURRENT).is_none();
    let current = changed(ConditionType::CURRENT).filter(|current| !is_first || current.reason != Reason::AGENT_SILENT.as_str());
    events.extend(current.map(|current| event(&current.reason, "Backup", current.message.clone())));
    let failing = changed(ConditionType::HEALTHY).filter(|healthy| healthy.reason == Reason::TASK_FAILING.as_str());
    events.extend(failing.map(|failing| event(&failing.reason, "Backup", failing.message.clone())));
    let expiring = expiry::changed(&old.conditions, &new.conditions);
    events.extend(expiring.map(|expiring| event(&expiring.reason, "Backup", expiring.message.clone())));
    let overdue = changed(ConditionType::VERIFIED).filter(|verified| verified.reason == Reason::DRILL_OVERDUE.as_str());
    events.extend(overdue.map(|overdue| event(&overdue.reason, "Drill", overdue.message.clone())));
    if new.drills.finished > old.drills.finished {
        let (reason, note) = match (&new.drills.failure, new.last_drill.as_ref().and_then(|drill| drill.records)) {
            (Some(failure), _) => (Reason::DRILL_FAILED, failure.message.clone()),
            (None, Some(records)) => (Reason::DRILL_PASSED, format!("the drill restored {records} records")),
            (None, None) => (Reason::DRILL_PASSED, "the drill passed".to_owned()),
        };
        events.push(event(reason.as_str(), "Drill", note));
    }
    events
}

pub fn chain_restarted(message: String) -> BackupEvent {
    event("ChainRestarted", "Backup", message)
}

fn event(reason: &str, action: &'static str, note: String) -> BackupEvent {
    let is_normal = NORMAL_REASONS.iter().any(|normal| normal.as_str() == reason);
    BackupEvent {
        type_: if is_normal { EventType::Normal } else { EventType::Warning },
        reason: reason.to_owned(),
        action,
        note,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kvbackup::fixtures::{BUCKET, backup, cluster};

    #[test]
    fn facts_are_dropped_with_their_repository_or_cluster() {
        let mut backup = backup(BUCKET);
        let mut cluster = cluster("");
        backup.status = Some(KvBackupStatus {
            last_full: Some(Time(Timestamp::UNIX_EPOCH)),
            ..baseline(&backup, Some(&cluster))
        });
        assert_eq!(Some(baseline(&backup, Some(&cluster))), backup.status);
        assert_eq!(Some(baseline(&backup, None)), backup.status, "a deleted cluster keeps its backup");
        cluster.status.as_mut().unwrap().cluster_id = Some("other".to_owned());
        assert_eq!(baseline(&backup, Some(&cluster)).last_full, None);
        backup.spec.repository.s3.as_mut().unwrap().endpoint = Some("https://other.example.org".to_owned());
        assert_eq!(baseline(&backup, None).last_full, None);
    }
}
