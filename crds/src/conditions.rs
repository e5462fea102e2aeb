//! Condition types and reasons of all resources, and the function that updates a condition list. Following the Kubernetes conventions,
//! `lastTransitionTime` changes only with the status.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// The type of a condition. The values are the constants here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ConditionType(&'static str);

impl ConditionType {
    /// KvCluster: every shard has a leader and a quorum of ready voters.
    pub const AVAILABLE: Self = Self("Available");
    /// KvCluster: the operator has a step to take.
    pub const PROGRESSING: Self = Self("Progressing");
    /// KvCluster: something is missing, stuck, or cannot work.
    pub const DEGRADED: Self = Self("Degraded");
    /// KvCluster: Available, and neither Progressing nor Degraded. Tenant: Accepted, CredentialsReady, no grant has a problem, and every
    /// member enforces this generation.
    pub const READY: Self = Self("Ready");
    /// KvCluster: most members of a shard run on one node, although another node exists. Present only while true. Does not affect Ready.
    pub const MAJORITY_ON_ONE_NODE: Self = Self("MajorityOnOneNode");
    /// KvCluster: the storage quotas on a shard exceed what its volumes can hold. Present only while true. Does not affect Ready.
    pub const QUOTAS_EXCEED_STORAGE: Self = Self("QuotasExceedStorage");
    /// KvCluster: the members' memory limit is too low for a member under load. Present only while true, and does not affect Ready.
    pub const MEMORY_LIMIT_LOW: Self = Self("MemoryLimitLow");
    /// Tenant: its usage is near or at a quota, and it is not a cache. Present only while true. Does not affect Ready.
    pub const QUOTA_PRESSURE: Self = Self("QuotaPressure");
    /// Tenant: the cluster exists and allows the namespace, and the values are within its ceilings.
    pub const ACCEPTED: Self = Self("Accepted");
    /// Tenant: its own Secret is up to date.
    pub const CREDENTIALS_READY: Self = Self("CredentialsReady");
    /// KvBackup: every tenant has a recovery point within `maxLag`. KvRestore: every tenant of a standby has one within two minutes.
    pub const CURRENT: Self = Self("Current");
    /// KvBackup: the last drill passed, and the next is not overdue.
    pub const VERIFIED: Self = Self("Verified");
    /// KvBackup: no task of the agent keeps failing, such as pruning or a periodic full copy.
    pub const HEALTHY: Self = Self("Healthy");
    /// KvCluster, KvBackup and KvRestore: a certificate expires soon, or has expired. Present only while true. It does not affect Ready.
    pub const CERTIFICATE_EXPIRING: Self = Self("CertificateExpiring");
    /// All kinds: not Ready, but expected to recover without user action. Present only while true, as kstatus expects.
    pub const RECONCILING: Self = Self("Reconciling");
    /// All kinds: not Ready until the user acts. Present only while true, as kstatus expects.
    pub const STALLED: Self = Self("Stalled");

    /// Returns the value as written in status.
    pub fn as_str(self) -> &'static str {
        self.0
    }
}

impl fmt::Display for ConditionType {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0)
    }
}

/// The machine-readable reason of a condition. The values are the constants here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Reason(&'static str);

/// Reasons of a KvCluster's conditions.
impl Reason {
    /// Available: every shard has a leader and a quorum.
    pub const QUORUM_AVAILABLE: Self = Self("QuorumAvailable");
    /// Not Available: a shard has no quorum.
    pub const QUORUM_LOST: Self = Self("QuorumLost");
    /// Available, Degraded and Ready are unknown: the operator cannot reach the members, which may still be healthy. Degraded: a member is
    /// ready according to Kubernetes but does not respond to the operator.
    pub const MEMBERS_UNREACHABLE: Self = Self("MembersUnreachable");
    /// Not Available: a shard has never been formed.
    pub const NOT_FORMED: Self = Self("NotFormed");
    /// Not Available, and Progressing is false: `maintenance.hibernated` has stopped the members.
    pub const HIBERNATED: Self = Self("Hibernated");
    /// Progressing: the members are being stopped for `maintenance.hibernated`.
    pub const HIBERNATING: Self = Self("Hibernating");
    /// Progressing, and not Available yet: the members are starting after hibernation.
    pub const WAKING: Self = Self("Waking");
    /// Progressing: the certificate authority is being replaced.
    pub const ROTATING_TRUST: Self = Self("RotatingTrust");
    /// Progressing: the token signing key is being replaced.
    pub const ROTATING_SIGNING_KEY: Self = Self("RotatingSigningKey");
    /// Degraded: the keys of a token issuer cannot be fetched or used. Members keep the last good ones.
    pub const ISSUER_UNREACHABLE: Self = Self("IssuerUnreachable");
    /// Progressing: the mode or the certificate of the data port is being changed.
    pub const CHANGING_TLS: Self = Self("ChangingTls");
    /// Degraded: the certificate for the data port is missing or invalid. Members keep the last good one.
    pub const CERTIFICATE_UNUSABLE: Self = Self("CertificateUnusable");
    /// CertificateExpiring: a certificate is near the end of its lifetime, and has not been renewed.
    pub const CERTIFICATE_EXPIRING: Self = Self("CertificateExpiring");
    /// CertificateExpiring: a certificate has expired. Degraded: that of the data port has. Not Available: this is the only cause.
    pub const CERTIFICATE_EXPIRED: Self = Self("CertificateExpired");
    /// Progressing: `spec.rebuild` is being executed.
    pub const REBUILDING: Self = Self("Rebuilding");
    /// Degraded: `spec.rebuild` was rejected. The message gives the reason.
    pub const REBUILD_REFUSED: Self = Self("RebuildRefused");
    /// Progressing: the Raft group is being formed.
    pub const FORMING: Self = Self("Forming");
    /// Progressing: members are being added or removed.
    pub const SCALING: Self = Self("Scaling");
    /// Progressing: tenants are being moved between shards.
    pub const MOVING_TENANTS: Self = Self("MovingTenants");
    /// Progressing: a shard beyond `spec.shards` is about to be removed.
    pub const REMOVING_SHARD: Self = Self("RemovingShard");
    /// Degraded: a move, or the removal of a shard, cannot continue. The message gives the cause.
    pub const MOVE_BLOCKED: Self = Self("MoveBlocked");
    /// Progressing: a member that lost its data is rejoining as a new member.
    pub const REPLACING_MEMBER: Self = Self("ReplacingMember");
    /// Progressing: pods are being updated to a new template.
    pub const ROLLING_OUT: Self = Self("RollingOut");
    /// Progressing: part of the spec is not applied yet, and the message gives the reason. Not Ready, for a Tenant: a member does not
    /// enforce this generation yet.
    pub const APPLYING: Self = Self("Applying");
    /// Progressing is false: the cluster matches the spec.
    pub const CONVERGED: Self = Self("Converged");
    /// Progressing is false: `maintenance.paused` is set.
    pub const PAUSED: Self = Self("Paused");
    /// Degraded: a voter is missing or not ready.
    pub const MEMBER_MISSING: Self = Self("MemberMissing");
    /// Degraded: a member has detected data corruption, and is out of service until it is replaced.
    pub const QUARANTINED: Self = Self("Quarantined");
    /// Degraded: a voter's clock has been more than a second from the others' for ten seconds.
    pub const CLOCK_SKEW: Self = Self("ClockSkew");
    /// Degraded: `maintenance.fencedMembers` keeps a member out of service, or names one that cannot be fenced.
    pub const MEMBER_FENCED: Self = Self("MemberFenced");
    /// Degraded: a member failed to start with a new pod template, or the new image cannot read the data. No other member is restarted.
    pub const ROLLOUT_STUCK: Self = Self("RolloutStuck");
    /// Degraded: a shard is below the lowest feature level that the operator manages. The message says how to upgrade it. Its Tenants and
    /// KvBackups have this reason too.
    pub const STOP_REQUIRED: Self = Self("StopRequired");
    /// Degraded: a required pod cannot be created, scheduled or started. The message gives the reason.
    pub const POD_BLOCKED: Self = Self("PodBlocked");
    /// Progressing: volumes are being expanded.
    pub const RESIZING: Self = Self("Resizing");
    /// Progressing: the volumes get another StorageClass or VolumeAttributesClass.
    pub const CHANGING_VOLUMES: Self = Self("ChangingVolumes");
    /// Degraded: the volumes cannot get the StorageClass or VolumeAttributesClass of the spec. The message gives the cause.
    pub const VOLUME_CHANGE_BLOCKED: Self = Self("VolumeChangeBlocked");
    /// Progressing: the primary's node is cordoned, and another member takes over.
    pub const NODE_CORDONED: Self = Self("NodeCordoned");
    /// MajorityOnOneNode: the message names the node and its members.
    pub const NODE_SHARED: Self = Self("NodeShared");
    /// QuotasExceedStorage: the message gives the sum of the quotas and the capacity of a volume.
    pub const STORAGE_OVERCOMMITTED: Self = Self("StorageOvercommitted");
    /// MemoryLimitLow: the message gives the limit, and whether the spec or a LimitRange sets it.
    pub const MEMORY_LIMIT_LOW: Self = Self("MemoryLimitLow");
    /// Degraded: a volume cannot be expanded.
    pub const RESIZE_FAILED: Self = Self("ResizeFailed");
    /// Degraded: a member's volume is nearly full.
    pub const STORAGE_LOW: Self = Self("StorageLow");
    /// Degraded: a member's PVC is being deleted, has lost its volume, or is bound to a deleted node.
    pub const VOLUME_LOST: Self = Self("VolumeLost");
    /// Degraded: volumes of this name belong to another cluster or to several, or a member's PVC has lost its labels.
    pub const FOREIGN_VOLUMES: Self = Self("ForeignVolumes");
    /// Degraded: members and status do not agree on whether the group was formed.
    pub const FORMATION_LOST: Self = Self("FormationLost");
    /// Degraded: the leader rejects a membership change, and retrying will not help.
    pub const CHANGE_REFUSED: Self = Self("ChangeRefused");
    /// Degraded: an object with a required name has another owner.
    pub const OBJECT_NOT_OWNED: Self = Self("ObjectNotOwned");
    /// Degraded: a Secret that the members or their data depend on is missing, corrupt or from another cluster.
    pub const SECRET_LOST: Self = Self("SecretLost");
    /// Degraded: the spec contains an unusable value.
    pub const INVALID_SPEC: Self = Self("InvalidSpec");
    /// Degraded: the Kubernetes API or a member rejected a request. Reported immediately if it needs user action, otherwise after 30 s. Not
    /// Ready, for a Tenant: its configuration or its Secret could not be written.
    pub const APPLY_FAILED: Self = Self("ApplyFailed");
    /// Degraded is false: nothing is wrong.
    pub const HEALTHY: Self = Self("Healthy");
    /// Ready: the object matches its spec. Used by both resources.
    pub const READY: Self = Self("Ready");
}

/// Reasons of a Tenant's conditions.
impl Reason {
    /// Accepted: the cluster accepts the tenant.
    pub const ACCEPTED: Self = Self("Accepted");
    /// Not Accepted: the KvCluster does not exist.
    pub const CLUSTER_NOT_FOUND: Self = Self("ClusterNotFound");
    /// Not Accepted: the KvCluster is being deleted.
    pub const CLUSTER_DELETED: Self = Self("ClusterDeleted");
    /// Not Accepted: `tenancy.allowedNamespaces` of the KvCluster does not allow the Tenant's namespace.
    pub const NAMESPACE_NOT_ALLOWED: Self = Self("NamespaceNotAllowed");
    /// Not Accepted: another Tenant has the name.
    pub const TENANT_NAME_TAKEN: Self = Self("TenantNameTaken");
    /// Not Accepted: a value is above a ceiling of the cluster.
    pub const EXCEEDS_CEILING: Self = Self("ExceedsCeiling");
    /// Not Ready: the cluster cannot be reached, or has no quorum.
    pub const CLUSTER_UNAVAILABLE: Self = Self("ClusterUnavailable");
    /// Accepted is unknown: `maintenance.paused` of the KvCluster is true.
    pub const CLUSTER_PAUSED: Self = Self("ClusterPaused");
    /// Tenant: Accepted is unknown until a KvRestore has completed. KvBackup: Velero is filling the volume of its repository.
    pub const RESTORING: Self = Self("Restoring");
    /// Accepted is unknown: the KvCluster is a standby, and the tenant is not promoted yet.
    pub const STANDBY: Self = Self("Standby");
    /// Not Ready: `maintenance.hibernated` of the KvCluster has stopped its members.
    pub const CLUSTER_HIBERNATED: Self = Self("ClusterHibernated");
    /// CredentialsReady: the Secret is written.
    pub const CREDENTIALS_WRITTEN: Self = Self("CredentialsWritten");
    /// Not CredentialsReady: the Secret is not written yet.
    pub const CREDENTIALS_PENDING: Self = Self("CredentialsPending");
    /// Not CredentialsReady: a Secret with that name has another owner.
    pub const SECRET_NOT_OWNED: Self = Self("SecretNotOwned");
    /// Not Ready: a grant names an OIDC issuer that the KvCluster does not have.
    pub const ISSUER_NOT_FOUND: Self = Self("IssuerNotFound");
    /// QuotaPressure: little of a quota is left. The message names the quota.
    pub const NEAR_QUOTA: Self = Self("NearQuota");
    /// QuotaPressure: a quota is used up, or has no space for a typical record. The message names the quota.
    pub const QUOTA_REACHED: Self = Self("QuotaReached");
    /// Not Ready: the Tenant is being deleted, with its data.
    pub const DELETING: Self = Self("Deleting");
}

/// Reasons of a KvBackup's conditions.
impl Reason {
    /// Current: every tenant has a recovery point within `maxLag`.
    pub const UP_TO_DATE: Self = Self("UpToDate");
    /// Not Current: a tenant has no recovery point yet.
    pub const FIRST_FULL: Self = Self("FirstFull");
    /// Not Current: a tenant's newest recovery point is older than `maxLag`.
    pub const BEHIND: Self = Self("Behind");
    /// Not Current: a tenant's newest chain cannot be restored, and its new full copy is not complete.
    pub const CHAIN_DAMAGED: Self = Self("ChainDamaged");
    /// Healthy: the agent reports no lasting problem.
    pub const NO_TASK_FAILING: Self = Self("NoTaskFailing");
    /// Not Healthy: a task of the agent keeps failing.
    pub const TASK_FAILING: Self = Self("TaskFailing");
    /// Not Current: the repository does not respond, or does not exist.
    pub const REPOSITORY_UNREACHABLE: Self = Self("RepositoryUnreachable");
    /// Not Current: the repository rejects the credentials.
    pub const ACCESS_DENIED: Self = Self("AccessDenied");
    /// Not Current: the agent does not run, or does not respond to the operator.
    pub const AGENT_SILENT: Self = Self("AgentSilent");
    /// Not Current: the agent finds a shard below the lowest feature level that it supports.
    pub const LEVEL_TOO_LOW: Self = Self("LevelTooLow");
    /// Not Current: `suspend` is true.
    pub const SUSPENDED: Self = Self("Suspended");
    /// Verified: the last drill passed.
    pub const DRILL_PASSED: Self = Self("DrillPassed");
    /// Not Verified: the last drill failed.
    pub const DRILL_FAILED: Self = Self("DrillFailed");
    /// Not Verified: a drill has been due for a whole interval without ending.
    pub const DRILL_OVERDUE: Self = Self("DrillOverdue");
    /// Verified is unknown: no drill has ended yet.
    pub const NOT_YET: Self = Self("NotYet");
    /// Verified is unknown: the backup is encrypted, and drills have no identity.
    pub const NO_IDENTITY: Self = Self("NoIdentity");
    /// Verified is unknown: `drill.every` is 0s.
    pub const DISABLED: Self = Self("Disabled");
}

/// Reasons of a KvRestore's Ready condition. It also uses those of a KvBackup for an unreachable repository or cluster.
impl Reason {
    /// Ready: all tenants are restored.
    pub const COMPLETED: Self = Self("Completed");
    /// Not Ready: the Job cannot start yet, or its pod is starting.
    pub const WAITING: Self = Self("Waiting");
    /// Not Ready: the Job is running.
    pub const LOADING: Self = Self("Loading");
    /// Not Ready: the Job of a standby is running, and no promotion is requested. Current shows its health.
    pub const FOLLOWING: Self = Self("Following");
    /// Not Ready: the Job is promoting a standby.
    pub const PROMOTING: Self = Self("Promoting");
    /// Not Current: the Job of a standby does not run, or does not respond to the operator.
    pub const FOLLOWER_SILENT: Self = Self("FollowerSilent");
    /// Not Ready: the Job failed for another reason, and is retried.
    pub const INTERNAL: Self = Self("Internal");
    /// Stalled: `acknowledgeDataLoss` is not the id of the cluster.
    pub const WRONG_CLUSTER: Self = Self("WrongCluster");
    /// Stalled: the KvBackup is missing, or the repository has no backup of the cluster or the tenant.
    pub const NO_BACKUP: Self = Self("NoBackup");
    /// Stalled: the repository has backups of several clusters.
    pub const AMBIGUOUS_SOURCE: Self = Self("AmbiguousSource");
    /// Stalled: there is no recovery point at or shortly before `time`.
    pub const POINT_NOT_COVERED: Self = Self("PointNotCovered");
    /// Stalled: a target tenant has records, and their loss is not acknowledged.
    pub const TENANT_NOT_EMPTY: Self = Self("TenantNotEmpty");
    /// Stalled: a target tenant belongs to another Tenant than in the backup.
    pub const OTHER_OWNER: Self = Self("OtherOwner");
    /// Stalled: the tenant in `into` does not exist.
    pub const TARGET_NOT_FOUND: Self = Self("TargetNotFound");
    /// Stalled: no identity decrypts the backup.
    pub const WRONG_KEY: Self = Self("WrongKey");
    /// Stalled: an object of the backup is missing or corrupt.
    pub const DAMAGED: Self = Self("Damaged");
    /// Stalled: a member or the Job lacks disk space.
    pub const INSUFFICIENT_SPACE: Self = Self("InsufficientSpace");
    /// Stalled: too many attempts were evicted or killed.
    pub const TOO_MANY_ATTEMPTS: Self = Self("TooManyAttempts");
    /// Stalled: kvbackup cannot use an argument or a mounted file.
    pub const INVALID_ARGUMENT: Self = Self("InvalidArgument");
}

impl Reason {
    /// Returns the value as written in status.
    pub fn as_str(self) -> &'static str {
        self.0
    }
}

/// Reasons of Ready that only user action can resolve.
const STALLING: &[Reason] = &[
    Reason::APPLY_FAILED,
    Reason::CHANGE_REFUSED,
    Reason::DRILL_FAILED,
    Reason::DRILL_OVERDUE,
    Reason::EXCEEDS_CEILING,
    Reason::FOREIGN_VOLUMES,
    Reason::FORMATION_LOST,
    Reason::INVALID_SPEC,
    Reason::ISSUER_NOT_FOUND,
    Reason::MEMBER_FENCED,
    Reason::NAMESPACE_NOT_ALLOWED,
    Reason::OBJECT_NOT_OWNED,
    Reason::REBUILD_REFUSED,
    Reason::RESIZE_FAILED,
    Reason::ROLLOUT_STUCK,
    Reason::SECRET_LOST,
    Reason::SECRET_NOT_OWNED,
    Reason::STOP_REQUIRED,
    Reason::TENANT_NAME_TAKEN,
    Reason::VOLUME_CHANGE_BLOCKED,
];
/// Reasons of a KvRestore that only user action can resolve.
pub(crate) const RESTORE_REFUSALS: &[Reason] = &[
    Reason::AMBIGUOUS_SOURCE,
    Reason::DAMAGED,
    Reason::INSUFFICIENT_SPACE,
    Reason::INVALID_ARGUMENT,
    Reason::NO_BACKUP,
    Reason::OTHER_OWNER,
    Reason::POINT_NOT_COVERED,
    Reason::TARGET_NOT_FOUND,
    Reason::TENANT_NOT_EMPTY,
    Reason::TOO_MANY_ATTEMPTS,
    Reason::WRONG_CLUSTER,
    Reason::WRONG_KEY,
];
/// Reasons of Ready that the user requested. No work is in progress, and nothing has failed.
const SUSPENDED: &[Reason] = &[
    Reason::HIBERNATED,
    Reason::PAUSED,
    Reason::CLUSTER_HIBERNATED,
    Reason::CLUSTER_PAUSED,
    Reason::SUSPENDED,
    Reason::FOLLOWING,
    Reason::STANDBY,
];
/// Reasons of Ready that may resolve by themselves, for example through an autoscaler, a registry or a node that recovers. They count as
/// stalled after the progress deadline.
const STALLING_AFTER_DEADLINE: &[Reason] = &[
    Reason::ACCESS_DENIED,
    Reason::AGENT_SILENT,
    Reason::CERTIFICATE_EXPIRED,
    Reason::CERTIFICATE_UNUSABLE,
    Reason::CLOCK_SKEW,
    Reason::ISSUER_UNREACHABLE,
    Reason::LEVEL_TOO_LOW,
    Reason::MOVE_BLOCKED,
    Reason::POD_BLOCKED,
    Reason::QUARANTINED,
    Reason::QUORUM_LOST,
    Reason::REPOSITORY_UNREACHABLE,
    Reason::STORAGE_LOW,
    Reason::TASK_FAILING,
];
/// Time for which a wait that may end by itself counts as progress. Equal to a Deployment's default.
pub const PROGRESS_DEADLINE_SECONDS: i64 = 600;

/// The status of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConditionStatus {
    /// The condition holds.
    True,
    /// The condition does not hold.
    False,
    /// The status cannot be determined.
    Unknown,
}

impl ConditionStatus {
    /// Returns the value as written in status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

impl From<bool> for ConditionStatus {
    fn from(value: bool) -> Self {
        if value { Self::True } else { Self::False }
    }
}

/// The current value of a condition, before it is merged with the previous one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// The condition type.
    pub type_: ConditionType,
    /// The current status.
    pub status: ConditionStatus,
    /// The machine-readable reason.
    pub reason: Reason,
    /// A human-readable description of the state and its remedy.
    pub message: String,
}

impl Observation {
    /// Creates an observation.
    pub fn new(type_: ConditionType, status: impl Into<ConditionStatus>, reason: Reason, message: impl Into<String>) -> Self {
        Observation {
            type_,
            status: status.into(),
            reason,
            message: message.into(),
        }
    }
}

/// Builds the new condition list in the order of `observations`, followed by Reconciling or Stalled if Ready is not true.
///
/// `lastTransitionTime` is `now` if the status changed or is new, and is otherwise taken from `previous`. So the same observations yield
/// the same list, and a converged object causes no write.
pub fn transition(previous: &[Condition], observations: Vec<Observation>, observed_generation: Option<i64>, now: &Time) -> Vec<Condition> {
    let kstatus = kstatus(previous, &observations, observed_generation, now);
    observations
        .into_iter()
        .chain(kstatus)
        .map(|observation| {
            let unchanged = find(previous, observation.type_).filter(|condition| condition.status == observation.status.as_str());
            // The progress deadline counts from the transition time of Reconciling, so a new reason or generation resets it.
            let unchanged = unchanged.filter(|old| {
                observation.type_ != ConditionType::RECONCILING
                    || (old.reason == observation.reason.as_str() && old.observed_generation == observed_generation)
            });
            Condition {
                type_: observation.type_.as_str().to_owned(),
                status: observation.status.as_str().to_owned(),
                reason: observation.reason.as_str().to_owned(),
                message: observation.message,
                observed_generation,
                last_transition_time: unchanged.map_or_else(|| now.clone(), |old| old.last_transition_time.clone()),
            }
        })
        .collect()
}

/// Derives the Reconciling or Stalled condition, from which kstatus tools (Flux, Helm, kpt) decide whether to keep waiting.
fn kstatus(previous: &[Condition], observations: &[Observation], generation: Option<i64>, now: &Time) -> Option<Observation> {
    let ready = observations.iter().find(|observation| observation.type_ == ConditionType::READY)?;
    if ready.status == ConditionStatus::True || SUSPENDED.contains(&ready.reason) {
        return None;
    }
    // An edit may fix the problem, so each generation gets its own deadline.
    let previous_of =
        |type_| find(previous, type_).filter(|old| old.reason == ready.reason.as_str() && old.observed_generation == generation);
    let is_overdue = |old: &Condition| now.0.as_second() - old.last_transition_time.0.as_second() >= PROGRESS_DEADLINE_SECONDS;
    let is_past_deadline = previous_of(ConditionType::STALLED).is_some() || previous_of(ConditionType::RECONCILING).is_some_and(is_overdue);
    let needs_user = STALLING.contains(&ready.reason) || RESTORE_REFUSALS.contains(&ready.reason);
    let type_ = if needs_user || (STALLING_AFTER_DEADLINE.contains(&ready.reason) && is_past_deadline) {
        ConditionType::STALLED
    } else {
        ConditionType::RECONCILING
    };
    Some(Observation::new(type_, true, ready.reason, ready.message.clone()))
}

/// Returns the condition of this type, if present.
pub fn find(conditions: &[Condition], type_: ConditionType) -> Option<&Condition> {
    conditions.iter().find(|condition| condition.type_ == type_.as_str())
}

/// Whether a condition is true for exactly this generation of the spec.
pub fn is_true(conditions: &[Condition], type_: ConditionType, generation: Option<i64>) -> bool {
    find(conditions, type_)
        .is_some_and(|condition| condition.status == ConditionStatus::True.as_str() && condition.observed_generation == generation)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Time {
        Time(text.parse().unwrap())
    }

    fn observe(status: ConditionStatus, reason: Reason, message: &str) -> Vec<Observation> {
        vec![Observation::new(ConditionType::READY, status, reason, message)]
    }

    #[test]
    fn transition_time_changes_only_with_status() {
        let first = at("2026-01-01T00:00:00Z");
        let second = at("2026-01-02T00:00:00Z");
        let waiting = transition(&[], observe(ConditionStatus::False, Reason::FORMING, "a"), Some(1), &first);
        assert_eq!(waiting[0].last_transition_time, first);

        let still = transition(
            &waiting,
            observe(ConditionStatus::False, Reason::QUORUM_LOST, "b"),
            Some(2),
            &second,
        );
        assert_eq!(still[0].last_transition_time, first);
        assert_eq!(
            (still[0].reason.as_str(), still[0].message.as_str(), still[0].observed_generation),
            ("QuorumLost", "b", Some(2))
        );

        let ready = transition(&still, observe(ConditionStatus::True, Reason::READY, ""), Some(2), &second);
        assert_eq!(ready[0].last_transition_time, second);
        assert_eq!(
            transition(
                &ready,
                observe(ConditionStatus::True, Reason::READY, ""),
                Some(2),
                &at("2026-01-03T00:00:00Z")
            ),
            ready
        );
    }

    #[test]
    fn kstatus_reports_reconciling_or_stalled() {
        let mut conditions = Vec::new();
        for (minute, generation, reason, expected) in [
            (0, 1, Reason::FORMING, Some("Reconciling")),
            (1, 1, Reason::POD_BLOCKED, Some("Reconciling")),
            (10, 1, Reason::POD_BLOCKED, Some("Reconciling")),
            (11, 1, Reason::POD_BLOCKED, Some("Stalled")),
            (12, 1, Reason::POD_BLOCKED, Some("Stalled")),
            (13, 2, Reason::POD_BLOCKED, Some("Reconciling")),
            (14, 2, Reason::POD_BLOCKED, Some("Reconciling")),
            (15, 2, Reason::READY, None),
            (16, 3, Reason::INVALID_SPEC, Some("Stalled")),
            (17, 4, Reason::PAUSED, None),
        ] {
            let now = at(&format!("2026-01-01T00:{minute:02}:00Z"));
            conditions = transition(
                &conditions,
                observe((reason == Reason::READY).into(), reason, "why"),
                Some(generation),
                &now,
            );
            let added: Vec<&str> = conditions[1..].iter().map(|condition| condition.type_.as_str()).collect();
            assert_eq!(added, Vec::from_iter(expected), "at minute {minute}");
        }
    }

    #[test]
    fn condition_of_another_generation_is_not_true() {
        let now = at("2026-01-01T00:00:00Z");
        let conditions = transition(&[], observe(ConditionStatus::True, Reason::READY, ""), Some(1), &now);
        assert!(is_true(&conditions, ConditionType::READY, Some(1)));
        assert!(!is_true(&conditions, ConditionType::READY, Some(2)));
        assert!(!is_true(&conditions, ConditionType::AVAILABLE, Some(1)));
        assert!(!is_true(&[], ConditionType::READY, None));
    }
}
