//! The summary of a cluster, as `status -o json` prints it. A value that is not known is null.

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::Condition,
    jiff::{SignedDuration, Timestamp},
};
use kvfleet_crds::{
    cluster::{InitialRestoreStatus, MemberRole, Pin, RestartStatus, StuckStatus, WindowStatus},
    restore::{RestoreFailure, StandbyMode},
};
use serde::Serialize;

use super::health::{Health, Verdict};
use crate::{
    fleet::{
        moves::MoveSummary,
        related::{EventSummary, Readiness},
        retained::RetainedSummary,
    },
    metrics::Sample,
};

/// The clocks of a kubelet and the operator can differ by this much.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(5);

/// Built by `of` from a KvCluster, or by `of_reports` from admin ports.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterSummary {
    /// `None` without Kubernetes.
    pub namespace: Option<String>,
    /// The KvCluster, or the cluster's id without Kubernetes.
    pub name: String,
    #[serde(flatten)]
    pub verdict: Verdict,
    /// Facts that need attention, such as a stale status or an expiring certificate.
    pub warnings: Vec<String>,
    /// Set by `observe`: how the pods or the members contradict the operator's status. The verdict or a warning has the same text.
    pub outdated: Option<String>,
    pub uid: Option<String>,
    pub cluster_id: Option<String>,
    pub created: Option<Timestamp>,
    pub generation: Option<i64>,
    pub observed_generation: Option<i64>,
    /// `None` while the members' versions differ.
    pub version: Option<String>,
    pub endpoint: Option<String>,
    /// The TLS mode of the data port. `None` while it is off or unknown.
    pub tls: Option<String>,
    pub ready_members: u32,
    /// Includes the members of surplus shards.
    pub desired_members: u32,
    pub tenant_count: Option<u64>,
    /// The size of each member's volume. `None` without volumes.
    pub volume_bytes: Option<u64>,
    pub maintenance_window: Option<WindowStatus>,
    pub conditions: Vec<Condition>,
    pub certificates: Vec<CertificateSummary>,
    pub shards: Vec<ShardSummary>,
    pub placement: Vec<Pin>,
    /// Blocked moves first.
    pub moves: Vec<MoveSummary>,
    /// `None` without Kubernetes.
    pub retained: Option<RetainedSummary>,
    /// Set by `add_backups`. `None` without Kubernetes, or if they cannot be listed.
    pub backups: Option<Vec<BackupSummary>>,
    /// Set by `add_standbys`. `None` without Kubernetes, or if they cannot be listed.
    pub standbys: Option<Vec<StandbySummary>>,
    /// The KvRestore for which Tenants and backups wait.
    pub initial_restore: Option<InitialRestoreStatus>,
    /// `spec.maintenance.readOnly`.
    pub read_only: Option<bool>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateSummary {
    /// `members`, `authority` or `data port`.
    pub name: &'static str,
    pub expires: Timestamp,
    /// The step that its replacement is waiting for.
    pub rotation: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardSummary {
    pub index: u32,
    /// Whether it is beyond `spec.shards`.
    pub surplus: bool,
    pub primary: Option<String>,
    pub term: Option<u64>,
    /// The feature level.
    pub level: Option<u32>,
    /// The level that all members support, if it is higher.
    pub supported_level: Option<u32>,
    pub image: Option<String>,
    /// The member that a rollout is restarting.
    pub restarting: Option<RestartStatus>,
    pub stuck: Option<StuckStatus>,
    /// Set only with several shards.
    pub conditions: Vec<Condition>,
    pub members: Vec<MemberSummary>,
    /// Set by `observe` if no majority is ready, and the status does not show that.
    #[serde(skip)]
    pub has_unreported_outage: bool,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberSummary {
    /// The pod, or `--name`.
    pub name: String,
    pub shard: u32,
    /// In decimal.
    pub id: Option<String>,
    pub role: Option<MemberRole>,
    pub voter: bool,
    /// `None` for a member that was not reached, unless its pod is known not to be ready.
    pub ready: Option<bool>,
    /// Whether it has responded to this command. `None` if it was not asked.
    pub responds: Option<bool>,
    /// What keeps it from serving normally, such as `fenced` or `no response`.
    pub note: Option<String>,
    pub storage_bytes: Option<u64>,
    /// Free space above the reserve. At 0 the member accepts no more data.
    pub free_bytes: Option<u64>,
    /// Log entries that it is behind. Known only through `--admin`, as are the fields below.
    pub lag: Option<u64>,
    pub version: Option<String>,
    /// The address of the peer port.
    pub peer: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupSummary {
    pub namespace: Option<String>,
    pub name: String,
    /// `None` if the KvBackup cannot be parsed.
    pub cluster: Option<String>,
    #[serde(flatten)]
    pub readiness: Readiness,
    /// `None` while it is ready, suspended or making its first copy, and while it has no status.
    pub failure: Option<BackupFailure>,
    pub last_full: Option<Timestamp>,
    /// The last drill that passed.
    pub last_drill: Option<Timestamp>,
    /// Set while the backup is not current.
    pub behind_since: Option<Timestamp>,
    /// For display: `<1m` while the backup is within `maxLag`, or else an age such as `3h`. `None` without a recovery point.
    pub lag: Option<String>,
    /// The message of CertificateExpiring. It is shown among the cluster's warnings.
    #[serde(skip)]
    pub ca_warning: Option<String>,
}

/// The first condition of a KvBackup that reports a fault.
#[derive(Clone, Debug, Serialize)]
pub struct BackupFailure {
    pub reason: String,
    pub message: String,
    pub since: Timestamp,
}

/// A KvRestore with `spec.standby` that has not completed.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StandbySummary {
    pub namespace: String,
    pub name: String,
    /// `None` if the KvRestore cannot be parsed.
    pub cluster: Option<String>,
    pub source_cluster_id: Option<String>,
    pub mode: Option<StandbyMode>,
    pub current: bool,
    #[serde(flatten)]
    pub verdict: Verdict,
    /// The state of a requested promotion.
    pub promotion: Option<String>,
    pub reported_at: Option<Timestamp>,
    /// `None` until every tenant is loaded, as is `lag_seconds`.
    pub oldest_point: Option<Timestamp>,
    pub lag_seconds: Option<u64>,
    /// The number of tenants. The next three fields count some of them.
    pub total: Option<u64>,
    pub loaded: u64,
    pub read_only: u64,
    pub promoted: u64,
    pub problems: Vec<RestoreFailure>,
    /// Those that the status lists, the furthest behind first.
    pub tenants: Vec<StandbyTenantSummary>,
    /// The message of CertificateExpiring. It is shown among the cluster's warnings.
    #[serde(skip)]
    pub ca_warning: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StandbyTenantSummary {
    pub name: String,
    /// `None` until the tenant is loaded, as is `lag_seconds`.
    pub point: Option<Timestamp>,
    pub lag_seconds: Option<u64>,
    pub verified_at: Option<Timestamp>,
    /// Whether the primary refused its writes at `point`.
    pub read_only: bool,
}

impl ClusterSummary {
    /// Returns the members of all shards.
    pub fn members(&self) -> impl Iterator<Item = &MemberSummary> {
        self.shards.iter().flat_map(|shard| &shard.members)
    }

    /// Marks the members that have responded, and replaces the rounded disk space of status with theirs.
    pub fn add_sample(&mut self, sample: &Sample) {
        for member in self.shards.iter_mut().flat_map(|shard| &mut shard.members) {
            let measured = sample.member(&member.name).filter(|measured| !measured.is_denied);
            let Some(measured) = measured else { continue };
            member.responds = Some(measured.error.is_none());
            if let Some(gauges) = &measured.gauges {
                member.storage_bytes = gauges.storage_bytes.or(member.storage_bytes);
                member.free_bytes = gauges.free_bytes.or(member.free_bytes);
            }
        }
    }

    /// Returns `outdated` with the cluster's name, for a view of other objects.
    pub fn outdated_warning(&self) -> Option<String> {
        let namespace = self.namespace.as_ref()?;
        Some(format!("KvCluster {namespace}/{}: {}", self.name, self.outdated.as_ref()?))
    }

    /// Whether an event is a failed probe from before the cluster became healthy. Every member fails some while it starts.
    pub fn has_outlived(&self, event: &EventSummary) -> bool {
        let is_probe = event.reason == "Unhealthy" && !event.message.starts_with("Liveness");
        let is_earlier = |(time, since): (Timestamp, Timestamp)| time.duration_since(since) <= CLOCK_SKEW;
        is_probe && self.verdict.health == Health::Healthy && event.time.zip(self.verdict.since).is_some_and(is_earlier)
    }

    /// Orders clusters with the least healthy first, and then by namespace and name.
    pub fn sort(clusters: &mut [ClusterSummary]) {
        clusters.sort_by(|a, b| (a.verdict.health, &a.namespace, &a.name).cmp(&(b.verdict.health, &b.namespace, &b.name)));
    }
}
