//! Exports the state of each KvBackup. It is read from the cache on each scrape, so a deleted object leaves no series behind.

use std::{collections::HashMap, fmt, sync::Arc};

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kvfleet_crds::{KvBackup, conditions::Reason, duration::Duration};
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};

use crate::runtime::{
    caches::{Caches, store::Store},
    key::{Key, key},
    locked::Locked,
};

/// The uid of a KvBackup, and the time up to which it is known to be complete.
type Point = (Option<String>, Option<Timestamp>);

/// The results of the polls, shared with the collector.
#[derive(Debug, Default)]
pub struct RecoveryPoints(Locked<HashMap<Key, Point>>);

impl RecoveryPoints {
    /// Records a point. A new entry also drops those of deleted objects.
    pub fn record(&self, caches: &Caches, backup: &KvBackup, point: Option<Timestamp>) {
        let mut points = self.0.lock();
        if points.insert(key(backup), (backup.uid(), point)).is_none() {
            points.retain(|key, _| caches.backup(key).is_some());
        }
    }

    /// Falls back to the status, which outlives the operator. Returns `None` before the first poll of a backup that was current.
    fn get(&self, backup: &KvBackup) -> Option<Timestamp> {
        let known = self
            .0
            .lock()
            .get(&key(backup))
            .cloned()
            .filter(|(uid, _)| *uid == backup.metadata.uid);
        let stored = || Some(backup.status.as_ref()?.behind_since.as_ref()?.0);
        known.and_then(|(_, point)| point).or_else(stored)
    }
}

/// Name, help, and the value for a KvBackup and its lag in seconds.
type Gauge = (&'static str, &'static str, fn(&KvBackup, Option<f64>) -> Option<f64>);

const GAUGES: [Gauge; 8] = [
    (
        "kvfleet_backup_lag_seconds",
        "The age of the newest recovery point of the tenant that is furthest behind. It keeps growing while the agent does not respond.",
        |_, lag| lag,
    ),
    ("kvfleet_backup_max_lag_seconds", "The value of spec.maxLag.", |backup, _| {
        seconds(&backup.spec.max_lag)
    }),
    (
        "kvfleet_backup_last_full_timestamp_seconds",
        "The time of the newest full copy of a tenant (status.lastFull). Absent before the first.",
        |backup, _| Some(backup.status.as_ref()?.last_full.as_ref()?.0.as_duration().as_secs_f64()),
    ),
    (
        "kvfleet_backup_last_drill_timestamp_seconds",
        "The time of the last drill that passed. Absent before the first.",
        |backup, _| Some(backup.status.as_ref()?.last_drill.as_ref()?.time.0.as_duration().as_secs_f64()),
    ),
    (
        "kvfleet_backup_drill_failed",
        "1 if the last drill failed: see the Verified condition.",
        |backup, _| Some(f64::from(has_reason(backup, Reason::DRILL_FAILED))),
    ),
    (
        "kvfleet_backup_drill_interval_seconds",
        "The value of spec.drill.every, or 0 if no drills run because there is no identity.",
        |backup, _| {
            if has_reason(backup, Reason::NO_IDENTITY) {
                Some(0.0)
            } else {
                seconds(&backup.spec.drill.every)
            }
        },
    ),
    (
        "kvfleet_backup_task_failing",
        "1 if a task of the agent keeps failing: see the Healthy condition.",
        |backup, _| Some(f64::from(has_reason(backup, Reason::TASK_FAILING))),
    ),
    (
        "kvfleet_backup_suspended",
        "1 if spec.suspend is true, or the cluster is hibernated or a standby.",
        |backup, _| Some(f64::from(backup.spec.suspend || has_reason(backup, Reason::SUSPENDED))),
    ),
];

#[derive(Debug)]
pub struct BackupMetrics {
    pub stores: Vec<Store<KvBackup>>,
    pub points: Arc<RecoveryPoints>,
}

impl Collector for BackupMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let backups: Vec<_> = self.stores.iter().flat_map(Store::state).collect();
        if backups.is_empty() {
            return Ok(());
        }
        let now = Timestamp::now();
        for (metric, help, value) in GAUGES {
            let mut family = encoder.encode_descriptor(metric, help, None, MetricType::Gauge)?;
            for backup in &backups {
                let lag = self
                    .points
                    .get(backup)
                    .map(|point| now.duration_since(point).as_secs_f64().max(0.0));
                let Some(value) = value(backup, lag) else { continue };
                let (namespace, name) = key(&**backup);
                family
                    .encode_family(&[("namespace", namespace), ("name", name)])?
                    .encode_gauge(&value)?;
            }
        }
        Ok(())
    }
}

fn seconds(duration: &Duration) -> Option<f64> {
    Some(duration.get().ok()?.as_secs_f64())
}

fn has_reason(backup: &KvBackup, reason: Reason) -> bool {
    backup
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .any(|condition| condition.reason == reason.as_str())
}
