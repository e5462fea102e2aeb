//! The status of a `kvbackup` process. It has no access to the Kubernetes API, so the operator polls it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The port of the status server in a pod.
pub const STATUS_PORT: u16 = 8081;
/// The path that returns the [`AgentStatus`] of `kvbackup run`, or the [`RestoreReport`] of `restore` and `drill`. It never waits for I/O.
pub const STATUS_PATH: &str = "/status";
/// The exit code of a failure that running the command again cannot fix. Other failures exit with 1, and usage errors with 2.
pub const EXIT_REFUSED: u8 = 3;
/// Maximum number of chain restarts in a status, and of failures in a report.
pub const MAX_LISTED: usize = 20;
/// Maximum size of the file that `--report-file` names, which is the limit of a container's termination message.
pub const MAX_REPORT_BYTES: usize = 4_096;

/// The variable with the writer of a KvBackup. A restore or a drill prefers its history to those of other writers.
pub const PREFERRED_WRITER_VARIABLE: &str = "KVBACKUP_PREFERRED_WRITER";
/// The variable that replaces the default of `kvbackup drill --max-age`.
pub const MAX_AGE_VARIABLE: &str = "KVBACKUP_MAX_AGE";
/// The variable that is `true` if the user has not chosen `--cluster-id`, and so may mean an earlier cluster.
pub const IMPLIED_CLUSTER_VARIABLE: &str = "KVBACKUP_IMPLIED_CLUSTER";

/// The status of `kvbackup run`. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AgentStatus {
    /// The age of the newest recovery point of the tenant that is furthest behind, at the time of the response. A point stays current while
    /// its shard confirms that nothing has changed. A tenant without a point counts from the time at which the agent first saw it. Absent
    /// until the agent has read the repository and the tenants of every shard, and while a tenant's newest chain is damaged.
    pub lag_ms: Option<u64>,
    /// The name of that tenant.
    pub slowest_tenant: Option<String>,
    /// The number of tenants.
    pub tenants: u64,
    /// The number of tenants that have no recovery point yet.
    pub tenants_without_point: u64,
    /// The error that currently prevents progress.
    pub problem: Option<Failure>,
    /// The time of the earliest recovery point in the repository.
    pub earliest_point_ms: Option<u64>,
    /// The time at which the newest full copy was completed.
    pub last_full_ms: Option<u64>,
    /// The bytes that this process has written to the repository.
    pub bytes_written: u64,
    /// The most recent chain restarts, oldest first.
    pub restarts: Vec<ChainRestart>,
    /// The repeated failure of a task that the lag may not show, such as pruning or a periodic full copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lasting_problem: Option<Failure>,
    /// The clusters of the repository whose backups ended before this one started, newest first. Absent until they are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_clusters: Option<Vec<ClusterPeriod>>,
    /// The shards on which a tenant has a recovery point, for up to 1,000 tenants whose old shard still has their rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backed_up_moves: Option<BTreeMap<String, BTreeSet<u32>>>,
}

/// The period that the backup of a cluster covers, in Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterPeriod {
    /// The cluster's id.
    pub cluster_id: String,
    /// The time of its oldest full copy.
    pub from_ms: u64,
    /// The time of its newest recovery point.
    pub to_ms: u64,
}

/// A full copy that was needed because the previous chain of increments could not be continued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChainRestart {
    /// The time in Unix milliseconds. It is unique within the process.
    pub at_ms: u64,
    /// A sentence that names the tenant or shard, and the cause.
    pub message: String,
}

/// The progress or result of `kvbackup restore` or `kvbackup drill`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreReport {
    /// Whether the command has ended. It has succeeded if `failures` is empty.
    pub finished: bool,
    /// The number of tenants to restore.
    pub total: u64,
    /// The number of committed tenants, including those of earlier attempts.
    pub restored: u64,
    /// The number of loaded records.
    pub records: u64,
    /// The number of records that were left out because they had expired.
    pub expired: u64,
    /// The time of the oldest recovery point that was used, in Unix milliseconds.
    pub oldest_point_ms: Option<u64>,
    /// The duration so far.
    pub seconds: u64,
    /// The first failures.
    pub failures: Vec<Failure>,
    /// The first warnings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Set in every response of `kvbackup restore --standby`. The report file omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyReport>,
}

/// A standby is not current if the recovery point of a tenant is older than this.
pub const MAX_STANDBY_LAG_MS: u64 = 120_000;

/// The state of a standby at the time of the response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct StandbyReport {
    /// Whether `listed` is true, there is no problem, and each tenant is promoted or within [`MAX_STANDBY_LAG_MS`].
    pub current: bool,
    /// Whether `tenants` is known to have every tenant of the backup and of the standby. It is false at startup, and while the primary
    /// has a tenant whose name is not in the backup yet.
    pub listed: bool,
    /// The first [`MAX_LISTED`] problems, starting with those that affect all tenants. The process keeps retrying.
    pub problems: Vec<Failure>,
    /// The number of tenants that are being loaded from a full copy. A restart begins their loads again.
    pub loading: u64,
    /// The reason why a promotion waits, and the remedy.
    pub waiting: Option<String>,
    /// All tenants. Those without a recovery point come first, and then those with the oldest.
    pub tenants: Vec<StandbyTenant>,
}

/// A tenant of a standby. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct StandbyTenant {
    /// The name in URLs.
    pub name: String,
    /// The recovery point that the standby has. Its age is the tenant's lag. Absent until the tenant is loaded.
    pub point_ms: Option<u64>,
    /// The time at which the loaded records last matched the backup.
    pub verified_ms: Option<u64>,
    /// Whether the primary refused the tenant's writes at the recovery point.
    pub read_only: bool,
    /// Whether the tenant is committed.
    pub promoted: bool,
}

/// An error of `kvbackup`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The affected tenant, unless the error affects all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The kind of error.
    pub reason: FailureReason,
    /// The cause and the remedy.
    pub message: String,
}

/// The kind of a [`Failure`]. The names are those of the condition reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FailureReason {
    /// The repository does not respond, or its bucket or directory does not exist.
    RepositoryUnreachable,
    /// The repository rejects the credentials, or there are none.
    AccessDenied,
    /// No member of a shard serves the request.
    ClusterUnavailable,
    /// A shard is below [`LEVEL_FLOOR`](crate::admin::LEVEL_FLOOR).
    LevelTooLow,
    /// The repository has no backup of the cluster or the tenant.
    NoBackup,
    /// The repository has backups of several clusters or histories, and none was chosen.
    AmbiguousSource,
    /// There is no recovery point at or shortly before the requested time.
    PointNotCovered,
    /// The target tenant has records, and their loss was not acknowledged.
    TenantNotEmpty,
    /// The target tenant belongs to another owner than the one in the backup.
    OtherOwner,
    /// The tenant that the records should be restored into does not exist.
    TargetNotFound,
    /// No identity decrypts the backup.
    WrongKey,
    /// An object is missing or corrupt, or the records do not match their fingerprint.
    Damaged,
    /// A member or the temporary directory lacks disk space.
    InsufficientSpace,
    /// An argument is invalid, or a file that it names cannot be used.
    InvalidArgument,
    /// Any other error, including one that a later version defines.
    #[serde(other)]
    Internal,
}

impl FailureReason {
    /// Whether the same command may succeed later.
    pub fn is_transient(self) -> bool {
        use FailureReason::{AccessDenied, ClusterUnavailable, Internal, LevelTooLow, RepositoryUnreachable};
        matches!(
            self,
            RepositoryUnreachable | AccessDenied | ClusterUnavailable | LevelTooLow | Internal
        )
    }
}
