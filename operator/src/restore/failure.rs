//! Translates the failures of `kvbackup` into the terms of a KvRestore.

use kvfleet_api::backup::{Failure, FailureReason, MAX_LISTED};
use kvfleet_crds::{conditions::Reason, restore::RestoreFailure, variant_name};

use crate::kvbackup::outcome::truncated;

/// Returns the entries of `status.failures`.
pub fn entries(failures: &[Failure]) -> Vec<RestoreFailure> {
    let entry = |failure: &Failure| RestoreFailure {
        tenant: failure.tenant.as_deref().map(truncated),
        reason: variant_name(&failure.reason),
        message: truncated(&failure.message),
    };
    failures.iter().take(MAX_LISTED).map(entry).collect()
}

/// Returns the tenant and the message, without a final period.
pub fn describe(failure: &RestoreFailure) -> String {
    let tenant = failure.tenant.as_ref().map(|tenant| format!("tenant {tenant}: "));
    format!("{}{}", tenant.unwrap_or_default(), failure.message.trim_end_matches('.'))
}

/// Returns the condition's reason, and the remedy in terms of the resource. The failure's own message names the flags of `kvbackup`.
pub fn remedy(reason: FailureReason) -> (Reason, &'static str) {
    const RETRIED: &str = "The restore is retried automatically";
    match reason {
        FailureReason::RepositoryUnreachable => (Reason::REPOSITORY_UNREACHABLE, RETRIED),
        FailureReason::AccessDenied => (
            Reason::ACCESS_DENIED,
            "Correct the credentials: the restore is retried automatically",
        ),
        FailureReason::ClusterUnavailable => (Reason::CLUSTER_UNAVAILABLE, RETRIED),
        FailureReason::LevelTooLow => (Reason::LEVEL_TOO_LOW, RETRIED),
        FailureReason::NoBackup => (Reason::NO_BACKUP, "Check from and tenants, and create another KvRestore"),
        FailureReason::AmbiguousSource => (Reason::AMBIGUOUS_SOURCE, "Create a KvRestore with from.clusterId or from.writer"),
        FailureReason::PointNotCovered => (Reason::POINT_NOT_COVERED, "Create a KvRestore with another time"),
        FailureReason::TenantNotEmpty => (
            Reason::TENANT_NOT_EMPTY,
            "Create a KvRestore with the KvCluster's status.clusterId in acknowledgeDataLoss, or with an empty tenant in tenants[].into",
        ),
        FailureReason::OtherOwner => (Reason::OTHER_OWNER, "Create a KvRestore with tenants[].into"),
        FailureReason::TargetNotFound => (Reason::TARGET_NOT_FOUND, "Create the Tenant: the restore then continues"),
        FailureReason::WrongKey => (
            Reason::WRONG_KEY,
            "Put the identity into the key `identity` of the Secret that identitySecret names: the restore then continues",
        ),
        FailureReason::Damaged => (
            Reason::DAMAGED,
            "Recover the object, then delete this KvRestore and create it again, or choose an earlier time",
        ),
        FailureReason::InsufficientSpace => (
            Reason::INSUFFICIENT_SPACE,
            "Add space, then delete this KvRestore and create it again",
        ),
        FailureReason::InvalidArgument => (
            Reason::INVALID_ARGUMENT,
            "Correct the value. Unless it is in the identity Secret or the KvBackup, delete this KvRestore and create it again",
        ),
        _ => (Reason::INTERNAL, RETRIED),
    }
}
