//! Summarises KvBackups, and includes them in the health of their cluster.

use k8s_openapi::jiff::Timestamp;
use kube::{ResourceExt, api::ListParams, core::DeserializeGuard};
use kvfleet_crds::{
    KvBackup,
    conditions::{self, ConditionType, Reason},
};

use super::{
    health::{Health, Verdict},
    model::{BackupFailure, BackupSummary, ClusterSummary},
};
use crate::{
    connect::{Kubernetes, Scope},
    error::Result,
    fleet::related::Readiness,
    output,
};

impl BackupSummary {
    pub async fn list(kubernetes: &Kubernetes, scope: Scope<'_>) -> Result<Vec<Self>> {
        let objects = kubernetes.list::<DeserializeGuard<KvBackup>>(scope, ListParams::default()).await?;
        Ok(objects.iter().map(BackupSummary::of_guarded).collect())
    }

    /// Like [`BackupSummary::of`], for an object that a newer operator may have written.
    pub fn of_guarded(object: &DeserializeGuard<KvBackup>) -> Self {
        match &object.0 {
            Ok(backup) => BackupSummary::of(backup),
            Err(invalid) => BackupSummary {
                namespace: object.namespace(),
                name: object.name_any(),
                readiness: Readiness {
                    ready: false,
                    reason: "Unreadable".to_owned(),
                    message: invalid.error.clone(),
                },
                ..BackupSummary::default()
            },
        }
    }

    pub fn of(backup: &KvBackup) -> Self {
        let status = backup.status.clone().unwrap_or_default();
        let generation = backup.metadata.generation;
        let behind_since = status.behind_since.map(|time| time.0);
        let has_point = status.earliest_point.is_some() || status.last_full.is_some();
        let age = |time| output::age(Timestamp::now().duration_since(time).try_into().unwrap_or_default());
        let lag = if conditions::is_true(&status.conditions, ConditionType::CURRENT, generation) {
            Some(format!("<{}", backup.spec.max_lag.as_str()))
        } else if has_point {
            behind_since.map(age)
        } else {
            None
        };
        // Ready has only the first reason, so the first copy of a new tenant would hide a failed drill.
        // Under StopRequired the agent keeps running, and only edits wait.
        let expected = [Reason::SUSPENDED, Reason::FIRST_FULL, Reason::STOP_REQUIRED].map(|reason| reason.as_str());
        let failed = [ConditionType::READY, ConditionType::VERIFIED, ConditionType::HEALTHY]
            .into_iter()
            .filter_map(|type_| conditions::find(&status.conditions, type_))
            .find(|condition| condition.status == "False" && !expected.contains(&condition.reason.as_str()));
        let failed = if backup.spec.suspend { None } else { failed };
        BackupSummary {
            namespace: backup.namespace(),
            name: backup.name_any(),
            cluster: Some(backup.spec.cluster_ref.name.clone()),
            readiness: Readiness::of(&status.conditions, generation),
            failure: failed.map(|condition| BackupFailure {
                reason: condition.reason.clone(),
                message: condition.message.clone(),
                since: condition.last_transition_time.0,
            }),
            ca_warning: conditions::find(&status.conditions, ConditionType::CERTIFICATE_EXPIRING).map(|found| found.message.clone()),
            last_full: status.last_full.map(|time| time.0),
            last_drill: status.last_drill.map(|drill| drill.time.0),
            behind_since,
            lag,
        }
    }

    /// A KvBackup that cannot be parsed may belong to any cluster of its namespace.
    pub fn is_of(&self, cluster: &ClusterSummary) -> bool {
        self.namespace == cluster.namespace && self.cluster.as_ref().is_none_or(|name| *name == cluster.name)
    }
}

impl ClusterSummary {
    /// Adds those of `backups` that belong to this cluster. Call it once, before sorting.
    ///
    /// A failing backup makes the cluster `Degraded`, unless it needs attention already. Any other backup that is not ready adds a warning.
    pub fn add_backups(&mut self, backups: &[BackupSummary]) {
        let own: Vec<_> = backups.iter().filter(|backup| backup.is_of(self)).cloned().collect();
        // A standby's own backup starts after the promotion.
        let is_standby = self.standby().is_some();
        let is_deferred = |backup: &BackupSummary| is_standby && backup.readiness.reason == Reason::SUSPENDED.as_str();
        for backup in own.iter().filter(|backup| !backup.readiness.ready && !is_deferred(backup)) {
            let name = &backup.name;
            let Some(BackupFailure { reason, message, since }) = &backup.failure else {
                let Readiness { reason, message, .. } = &backup.readiness;
                self.warnings.push(format!("backup {name} is not ready ({reason}): {message}"));
                continue;
            };
            let message = format!("backup {name} is failing ({reason}): {message}");
            let decides_health = match self.verdict.health {
                Health::Healthy | Health::Paused => true,
                // A backup has to wait for a cluster that is being formed or is hibernated.
                Health::Progressing | Health::Hibernated => reason != Reason::CLUSTER_UNAVAILABLE.as_str(),
                Health::Unavailable | Health::Degraded | Health::Unknown | Health::Deleting => false,
            };
            if !decides_health {
                self.warnings.push(message);
                continue;
            }
            if self.verdict.health != Health::Healthy {
                self.warnings.push(self.verdict.message.clone());
            }
            self.verdict = Verdict {
                since: Some(*since),
                ..Verdict::new(Health::Degraded, "BackupFailing", message)
            };
        }
        let expiring = |backup: &BackupSummary| Some(format!("backup {}: {}", backup.name, backup.ca_warning.as_ref()?));
        self.warnings.extend(own.iter().filter_map(expiring));
        self.backups = Some(own);
    }
}
