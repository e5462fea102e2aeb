//! The status of a KvBackup.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The observed state of the backup. The exact lag is the metric `kvfleet_backup_lag_seconds`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct KvBackupStatus {
    /// The generation of the spec that this status describes; -1 until the operator has seen the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Current, Verified, Healthy and Ready; Reconciling or Stalled while it is not Ready.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,

    /// The location that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repository: Option<String>,

    /// The id of the cluster that is backed up, which names its folder in the repository.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,

    /// Up to 10 clusters of the repository whose backups ended before this one started, newest first. A lost cluster is among them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier_clusters: Vec<EarlierCluster>,

    /// The earliest recovery point in the repository, updated about once an hour.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earliest_point: Option<Time>,

    /// The time at which the newest full copy of a tenant was completed, updated at most once a minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_full: Option<Time>,

    /// The time up to which every tenant was backed up when the backup stopped being Current. Absent while it is Current.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_since: Option<Time>,

    /// The last drill that passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "DrillResult")]
    pub last_drill: Option<DrillResult>,

    /// The state of the drill schedule.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub drills: DrillProgress,
}

/// The backup of another cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EarlierCluster {
    /// The value for `from.clusterId` of a KvRestore.
    pub cluster_id: String,

    /// The time of its oldest full copy.
    pub from: Time,

    /// The time of its newest recovery point.
    pub to: Time,
}

/// A drill that passed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DrillResult {
    /// The time at which it ended.
    pub time: Time,

    /// The oldest recovery point that it restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<Time>,

    /// The number of restored records. Absent if the pod was deleted before the operator read its report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,

    /// Its duration. Absent in the same case as `records`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
}

/// The state of the drill schedule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct DrillProgress {
    /// The number of drills that have ended. The name of the next Job ends with the following number.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub finished: u32,

    /// The earliest time of the first drill of a new or resumed backup. Absent once that drill has passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_due: Option<Time>,

    /// The value of the annotation `kvfleet.dev/drill-requested-at` when the last finished drill started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested_at: Option<String>,

    /// The last drill, if it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "DrillFailure")]
    pub failure: Option<DrillFailure>,
}

/// A drill that failed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DrillFailure {
    /// The time at which it ended.
    pub time: Time,

    /// The number of consecutive failed drills.
    pub count: u32,

    /// The cause and the remedy.
    pub message: String,
}
