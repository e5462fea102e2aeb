//! The `KvRestore` resource: one restore of tenants from a backup into a running `KvCluster`.

#![allow(
    clippy::duplicated_attributes,
    reason = "the lint mistakes the arguments of two printer columns for a duplicated attribute"
)]

mod standby;
mod status;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use standby::{StandbyMode, StandbyStatus, StandbyTenantStatus};
pub use status::{FailedAttempts, KvRestoreStatus, RestoreConsent, RestoreFailure};

use crate::{
    backup::{LocalClusterRef, PodSettings, Repository},
    cluster::KvCluster,
    conditions::{ConditionStatus, ConditionType, RESTORE_REFUSALS, Reason, find},
    rules::{self, Rules},
    tenant::DNS_LABEL,
};

/// The restore to perform. Only `standby` can change.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "kvfleet.dev",
    version = "v1alpha1",
    kind = "KvRestore",
    plural = "kvrestores",
    shortname = "kvr",
    category = "kvfleet",
    namespaced,
    doc = "A restore of tenants from a backup into a running KvCluster. It runs once, and each tenant is replaced atomically.",
    status = "KvRestoreStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Ready",
        type_ = "string",
        description = "Whether the restore has completed",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Cluster",
        type_ = "string",
        description = "The KvCluster that is restored into",
        json_path = ".spec.clusterRef.name"
    ),
    printcolumn(
        name = "Restored",
        type_ = "integer",
        description = "Tenants that are restored",
        json_path = ".status.restored"
    ),
    printcolumn(name = "Total", type_ = "integer", description = "Tenants to restore", json_path = ".status.total"),
    printcolumn(
        name = "Records",
        type_ = "integer",
        description = "Records that are loaded",
        json_path = ".status.records"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        description = "Why the restore has completed or not",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Oldest point",
        type_ = "string",
        description = "The oldest recovery point that was used",
        json_path = ".status.oldestPoint",
        priority = 1
    ),
    printcolumn(
        name = "Standby",
        type_ = "string",
        description = "The mode of a standby",
        json_path = ".spec.standby",
        priority = 1
    ),
    printcolumn(
        name = "Current",
        type_ = "string",
        description = "Whether every tenant of a standby is at most two minutes behind",
        json_path = ".status.conditions[?(@.type==\"Current\")].status",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = spec_rules()))]
pub struct KvRestoreSpec {
    /// The KvCluster to restore into, in the same namespace.
    pub cluster_ref: LocalClusterRef,

    /// The backup to restore from.
    pub from: RestoreSource,

    /// Each tenant returns to its newest recovery point at or before this time, in RFC 3339. Default: to its newest one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,

    /// From 1 to 100 tenants to restore. Default: all tenants of the backup, under their own names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100), extend("x-kubernetes-validations" = tenants_rules()))]
    pub tenants: Option<Vec<RestoredTenant>>,

    /// The KvCluster's `status.clusterId`. It permits replacing the records of tenants that are not empty. Default: none.
    ///
    /// It ends after an hour, when the restore stalls, or when the KvRestore is created again. Status then asks for a confirmation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = id_rules("acknowledgeDataLoss", "the KvCluster to restore into")))]
    pub acknowledge_data_loss: Option<String>,

    /// Makes the cluster a standby of the cluster `from.clusterId`. The KvCluster's `initialRestore` must name this restore. Default: none.
    ///
    /// `Follow` keeps loading the backup, and serves nothing. `Promote` completes the restore once the primary is read-only, so that no
    /// write is lost. `Force` completes it without the primary. The value may change only in this order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "StandbyMode")]
    pub standby: Option<StandbyMode>,

    /// Settings of the pod that runs the restore. With `from.backupRef`, each unset field except `resources` is that of the KvBackup.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub pod: PodSettings,
}

/// The backup to restore from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::rule(
    "has(self.backupRef) != has(self.repository)",
    "from needs exactly one of backupRef and repository: set one, and remove the other",
)))]
pub struct RestoreSource {
    /// The name of a KvBackup in the same namespace, whose repository is read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("from.backupRef", "KvBackup")))]
    pub backup_ref: Option<String>,

    /// The location of the backup, as in a KvBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Repository")]
    pub repository: Option<Repository>,

    /// The id of the cluster that was backed up. Default: that of the KvBackup's cluster, or the only one in the repository.
    ///
    /// For a KvCluster's `initialRestore`, the default is always the only one in the repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = id_rules("from.clusterId", "the cluster that was backed up")))]
    pub cluster_id: Option<String>,

    /// The writer to read, if copies of the cluster have written different histories. Default: that of the KvBackup, which is its uid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^\s*[-,a-zA-Z0-9]+\s*$')",
        "from.writer must be the name of a writer: copy it from the message of the refused restore, or from `kvbackup list`",
    )))]
    pub writer: Option<String>,

    /// A Secret whose key `identity` holds the age identities of an encrypted backup. Default: that of the KvBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("from.identitySecret", "Secret")))]
    pub identity_secret: Option<String>,
}

/// A tenant to restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoredTenant {
    /// The tenant's name in the backup, as in its URLs.
    #[schemars(length(max = 63), extend("x-kubernetes-validations" = tenant_name_rules("name")))]
    pub name: String,

    /// An existing tenant that gets the records. Default: the tenant of the same name, which is created if it is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), extend("x-kubernetes-validations" = tenant_name_rules("into")))]
    pub into: Option<String>,
}

impl KvRestore {
    /// Whether all tenants are restored. That is final.
    pub fn is_completed(&self) -> bool {
        self.ready().is_some_and(|ready| ready.status == ConditionStatus::True.as_str())
    }

    /// Whether the restore is running, or will run without a change by the user.
    pub fn is_pending(&self) -> bool {
        let mut refusals = RESTORE_REFUSALS.iter().chain([&Reason::INVALID_SPEC]);
        let is_refused = self
            .ready()
            .is_some_and(|ready| refusals.any(|reason| reason.as_str() == ready.reason));
        !self.is_completed() && !is_refused && self.metadata.deletion_timestamp.is_none()
    }

    /// Whether this restore makes `cluster`, which it references, a standby. Only an initial restore can start as one. It then stays one
    /// if `initialRestore` is removed, so that this edit cannot start the Tenants without their data.
    pub fn is_standby_of(&self, cluster: &KvCluster) -> bool {
        let is_own = |name: &str| Some(name) == self.metadata.name.as_deref();
        let has_started = self.has_started_in(cluster);
        let applies = match cluster.awaited_restore() {
            Some(awaited) => is_own(awaited) && (has_started || !self.is_completed()),
            None => has_started && !self.is_completed() && cluster.spec.initial_restore.as_deref().is_none_or(is_own),
        };
        self.spec.standby.is_some() && applies
    }

    /// Whether a Job was created for `cluster`, and not for an earlier one of the same name.
    pub fn has_started_in(&self, cluster: &KvCluster) -> bool {
        let own_id = self.status.as_ref().and_then(|status| status.cluster_id.as_ref());
        own_id.is_some() && own_id == cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref())
    }

    /// Whether at least one tenant is committed in `cluster`.
    pub fn has_restored_into(&self, cluster: &KvCluster) -> bool {
        self.has_started_in(cluster) && self.status.as_ref().is_some_and(|status| status.restored > Some(0))
    }

    fn ready(&self) -> Option<&Condition> {
        find(&self.status.as_ref()?.conditions, ConditionType::READY)
    }
}

impl KvRestoreSpec {
    /// Whether the restore creates the tenant `name` if that is missing and in the backup.
    pub fn may_create(&self, name: &str) -> bool {
        let keeps_name = |tenant: &RestoredTenant| tenant.name == name && tenant.into.is_none();
        self.tenants.as_ref().is_none_or(|tenants| tenants.iter().any(keeps_name))
    }
}

/// The fields of the spec other than `standby`. CEL cannot compare two objects except for one field.
const IMMUTABLE_FIELDS: [&str; 6] = ["acknowledgeDataLoss", "clusterRef", "from", "pod", "tenants", "time"];

fn spec_rules() -> Rules {
    let unchanged = rules::transition(
        &IMMUTABLE_FIELDS.map(rules::is_unchanged).join(" && "),
        "the spec of a KvRestore may not change: delete it, and create another one",
    );
    [unchanged, standby::rules()].concat()
}

fn tenants_rules() -> Rules {
    let target = |tenant| format!("(has({tenant}.into) ? {tenant}.into : {tenant}.name)");
    [
        rules::rule(
            "size(self) > 0",
            "tenants may not be empty: list a tenant, or remove the field to restore all",
        ),
        rules::rule(
            &format!("self.all(a, self.exists_one(b, {} == {}))", target("a"), target("b")),
            "tenants has two entries with the same target: remove one, or give it another `into`",
        ),
    ]
    .concat()
}

fn tenant_name_rules(field: &str) -> Rules {
    rules::rule(
        &format!("self.matches('{DNS_LABEL}')"),
        &format!("tenants[].{field} must be a tenant's name as in its URLs, without a namespace: lower-case letters, digits and `-`"),
    )
}

fn id_rules(field: &str, cluster: &str) -> Rules {
    rules::rule(
        r"self.matches(r'^\s*[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}\s*$')",
        &format!("{field} must be a UUID: copy status.clusterId of {cluster}"),
    )
}

/// Returns the rules on the root of the object, which can read its name.
pub(crate) fn object_rules() -> Rules {
    rules::rule(
        "self.metadata.name.size() <= 55 && !self.metadata.name.contains('.')",
        "metadata.name must be at most 55 lower-case letters, digits and `-`: the name of the restore's Job derives from it",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_except_standby_is_immutable() {
        let schema = schemars::schema_for!(KvRestoreSpec);
        let fields = schema.get("properties").unwrap().as_object().unwrap().keys();
        let mutable: Vec<_> = fields.filter(|field| !IMMUTABLE_FIELDS.contains(&field.as_str())).collect();
        assert_eq!(mutable, ["standby"]);
    }
}
