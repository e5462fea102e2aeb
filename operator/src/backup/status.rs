//! Composes and writes the status of a KvBackup.

pub mod events;

use std::time::Duration;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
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
    runtime::context::Context,
};

/// The state of the agent that the operator has requested.
pub enum Activity {
    Running {
        max_lag: Duration,
    },
    /// No agent runs with the current spec.
    Stopped(Reason, String),
}

impl Activity {
    pub fn failed(error: &Error) -> Self {
        let reason = match error {
            Error::InvalidSpec { .. } => Reason::INVALID_SPEC,
            Error::NotOwned { .. } => Reason::OBJECT_NOT_OWNED,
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
    };
    // The point of a backup that was current before the operator started is unknown. Assume that `maxLag` has passed, so that alerts fire.
    let was_current = find(&status.conditions, ConditionType::CURRENT).is_some_and(|old| old.status == "True");
    let assumed = now.checked_sub(max_lag).ok().filter(|_| was_current && status.last_full.is_some());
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

/// Sets the conditions to `observations`, followed by Ready, which has the reason of the first that is false.
pub fn set_conditions(status: &mut KvBackupStatus, mut observations: Vec<Observation>, generation: Option<i64>, now: Timestamp) {
    let ready = match observations.iter().find(|observation| observation.status == ConditionStatus::False) {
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
    let (namespace, name) = (backup.namespace().unwrap_or_default(), backup.name_any());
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kvbackup::fixtures::{BUCKET, backup, cluster};

    #[test]
    fn facts_are_dropped_with_their_repository_or_cluster() {
        let (mut backup, mut cluster) = (backup(BUCKET), cluster(""));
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
