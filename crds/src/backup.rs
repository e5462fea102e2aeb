//! The `KvBackup` resource: a continuous backup of a `KvCluster`, with restore drills. `KvRestore` shares its repository and pod types.

#![allow(
    clippy::duplicated_attributes,
    reason = "the lint mistakes the arguments of two printer columns for a duplicated attribute"
)]

mod clouds;
mod location;
mod pod;
mod repository;
mod status;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use clouds::{AzureRepository, GcsRepository};
pub use location::{CaBundle, Proxy};
pub use pod::PodSettings;
pub use repository::{Addressing, Repository, S3Repository, ServerSideEncryption, VolumeRepository};
pub use status::{DrillFailure, DrillProgress, DrillResult, EarlierCluster, KvBackupStatus};

use crate::{
    duration::Duration,
    quantity::Quantity,
    rules::{self, Rules},
};

/// The key of an identity Secret that holds the age identities.
pub const IDENTITY_KEY: &str = "identity";

/// The desired state of the backup.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "kvfleet.dev",
    version = "v1alpha1",
    kind = "KvBackup",
    plural = "kvbackups",
    shortname = "kvb",
    category = "kvfleet",
    namespaced,
    doc = "A continuous backup of all tenants of a KvCluster to a bucket or a volume, tested by regular restore drills.",
    status = "KvBackupStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Ready",
        type_ = "string",
        description = "Whether the backup is current, and no drill has failed or is overdue",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Cluster",
        type_ = "string",
        description = "The KvCluster that is backed up",
        json_path = ".spec.clusterRef.name"
    ),
    printcolumn(
        name = "Last full",
        type_ = "date",
        description = "The age of the newest full copy",
        json_path = ".status.lastFull"
    ),
    printcolumn(
        name = "Last drill",
        type_ = "date",
        description = "The age of the last drill that passed",
        json_path = ".status.lastDrill.time"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        description = "Why the backup is ready or not",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Earliest point",
        type_ = "string",
        description = "The earliest recovery point",
        json_path = ".status.earliestPoint",
        priority = 1
    ),
    printcolumn(
        name = "Repository",
        type_ = "string",
        description = "The location of the backup",
        json_path = ".status.repository",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::duration_ratio(
    "maxLag",
    2,
    "interval",
    "maxLag must be at least twice the interval, or a working backup would be reported as behind: raise maxLag, or lower interval",
)))]
pub struct KvBackupSpec {
    /// The KvCluster to back up, in the same namespace. It cannot change.
    #[schemars(extend("x-kubernetes-validations" = rules::transition(
        "self == oldSelf",
        "clusterRef may not change: the status describes the backup of one cluster, so create another KvBackup",
    )))]
    pub cluster_ref: LocalClusterRef,

    /// The location of the backup. After a change, the backup starts again there, and the previous location is left as it is.
    pub repository: Repository,

    /// The time between recovery points, from 1s to 1m. Default 5s.
    #[serde(default = "default_interval")]
    #[schemars(extend("x-kubernetes-validations" = rules::duration("interval", "1s", "1m")))]
    pub interval: Duration,

    /// The age of a tenant's newest recovery point above which the backup is not Current, from 5s to 24h. Default 2m.
    #[serde(default = "default_max_lag")]
    #[schemars(extend("x-kubernetes-validations" = rules::duration("maxLag", "5s", "24h")))]
    pub max_lag: Duration,

    /// The time between full copies of a tenant, from 1m to 8760h. Default 24h.
    #[serde(default = "one_day")]
    #[schemars(extend("x-kubernetes-validations" = rules::duration("fullEvery", "1m", "8760h")))]
    pub full_every: Duration,

    /// The time for which recovery points stay restorable, from 1h to 87600h. Default 168h.
    #[serde(default = "default_retention")]
    #[schemars(extend("x-kubernetes-validations" = rules::duration("retention", "1h", "87600h")))]
    pub retention: Duration,

    /// The maximum rate at which full copies read from the members, from 64Ki to 100Gi. Default 50Mi.
    #[serde(default = "default_rate")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("bytesPerSecond", "64Ki", "100Gi")))]
    pub bytes_per_second: Quantity,

    /// Encryption of the records with age. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Encryption")]
    pub encryption: Option<Encryption>,

    /// Restore drills, which test the backup.
    #[serde(default)]
    pub drill: Drill,

    /// Whether the agent is stopped. No recovery point is written, nothing is pruned, and no drill starts. Default false.
    #[serde(default)]
    pub suspend: bool,

    /// Settings of the pods of the agent and the drills.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub pod: PodSettings,
}

/// A KvCluster in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LocalClusterRef {
    /// The KvCluster's name.
    #[schemars(length(max = 40), extend("x-kubernetes-validations" = rules::rule(
        "self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        "clusterRef.name must be the name of a KvCluster in this namespace, such as prod: lower-case letters, digits and `-`",
    )))]
    pub name: String,
}

/// Encryption of a backup with age.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// From 1 to 16 public keys, as `age-keygen` prints them, either all X25519 or all post-quantum. Any one identity decrypts the backup.
    #[schemars(length(min = 1, max = 16), inner(length(max = 2048)), extend("x-kubernetes-validations" = recipients_rules()))]
    pub recipients: Vec<String>,

    /// A Secret whose key `identity` holds the age identities. Only drills use it, and none runs without it. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("encryption.identitySecret", "Secret")))]
    pub identity_secret: Option<String>,
}

/// The schedule of restore drills.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Drill {
    /// The time between drills, from 1m to 8760h, or 0s for none. Default 24h.
    #[serde(default = "one_day")]
    #[schemars(extend("x-kubernetes-validations" = rules::duration_or_zero("drill.every", "1m", "8760h")))]
    pub every: Duration,
}

impl Default for Drill {
    fn default() -> Self {
        Drill { every: one_day() }
    }
}

fn recipients_rules() -> Rules {
    const BECH32: &str = "[02-9ac-hj-np-z]";
    let all = |key: String| format!("self.all(key, key.matches('^ *{key}[[:space:]]*$'))");
    // A post-quantum key has 1,952 characters after its prefix, and RE2 allows at most 1,000 repetitions.
    let kinds = [format!("age1{BECH32}{{58}}"), format!("age1pq1{BECH32}{{976}}{BECH32}{{976}}")];
    rules::rule(
        &kinds.map(all).join(" || "),
        "encryption.recipients must be X25519 public keys or post-quantum ones, not a mix: copy the output of `age-keygen -y FILE`",
    )
}

fn default_interval() -> Duration {
    "5s".into()
}

fn default_max_lag() -> Duration {
    "2m".into()
}

fn one_day() -> Duration {
    "24h".into()
}

fn default_retention() -> Duration {
    "168h".into()
}

fn default_rate() -> Quantity {
    "50Mi".into()
}

/// Returns the rules on the root of the object, which can read its name.
pub(crate) fn object_rules() -> Rules {
    rules::rule(
        "self.metadata.name.size() <= 40 && !self.metadata.name.contains('.')",
        "metadata.name must be at most 40 lower-case letters, digits and `-`: the names of the drills' Jobs derive from it",
    )
}
