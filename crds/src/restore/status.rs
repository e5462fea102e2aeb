//! The status of a KvRestore.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::standby::StandbyStatus;

/// The progress or result of the restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct KvRestoreStatus {
    /// The generation of the spec that this status describes; -1 until the operator has seen the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Ready, which is true once the restore has completed; Reconciling or Stalled until then. A standby also has Current until then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,

    /// The id of the cluster that is restored into. Absent until the Job is created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,

    /// The number of tenants to restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,

    /// The number of tenants that are restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<u64>,

    /// The number of loaded records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,

    /// The number of records that were not loaded because they had expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expired: Option<u64>,

    /// The oldest recovery point that was used. For a standby, its age is the lag, and it is absent until every tenant is loaded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_point: Option<Time>,

    /// The last report of a standby. Absent before the first one, and after the promotion.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "StandbyStatus")]
    pub standby: Option<StandbyStatus>,

    /// Up to 20 failures of the last attempt, or problems of a running standby. Absent once the next attempt is due.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<RestoreFailure>,

    /// Up to 20 warnings, such as a tenant that exceeds its quota.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,

    /// The validity of `acknowledgeDataLoss`. Absent without that field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "RestoreConsent")]
    pub consent: Option<RestoreConsent>,

    /// The attempts that have failed. Absent if none has.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "FailedAttempts")]
    pub failed_attempts: Option<FailedAttempts>,
}

/// The consent to replace records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreConsent {
    /// The uid of the KvRestore, or the last accepted value of its annotation `kvfleet.dev/confirm`.
    pub id: String,

    /// An attempt that starts after this time replaces no records. Absent if the restore has stalled, or the KvRestore was created again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Time>,

    /// Whether the cluster remembers this restore. If so, the same manifest needs a confirmation when it is created again.
    #[serde(default)]
    pub recorded: bool,
}

/// A failure of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreFailure {
    /// The affected tenant. Absent if the failure affects all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,

    /// The kind of failure, as in the Ready condition.
    pub reason: String,

    /// The cause and the remedy.
    pub message: String,
}

/// The failed attempts of a restore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FailedAttempts {
    /// The number of Jobs that have failed.
    pub count: u32,

    /// The number of those whose pod was evicted or killed, or failed with `Internal`. The restore stalls at 5.
    ///
    /// For a standby, it counts all failures since the last progress, and has no limit.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub interrupted: u32,

    /// The time at which the last failure was recorded.
    pub last_time: Time,

    /// A hash of the repository, the identity Secret's version and the target tenants that the last attempt used.
    pub inputs_hash: String,
}
