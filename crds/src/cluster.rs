//! `KvCluster`: a replicated, durable key-value store.
//!
//! In: nothing. Out: the typed resource and its schema, a file per part of the spec.
//! Absent: what a field does, which is the operator's and the node's.

#![allow(
    clippy::duplicated_attributes,
    reason = "the lint takes the parts of two columns for one attribute given twice"
)]

mod image;
mod inherited;
mod monitoring;
mod network_policy;
mod otlp;
mod pods;
mod rebuild;
mod rollout;
mod service;
mod status;
mod storage;
mod tenancy;
mod trust;
mod tuning;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, PodSecurityContext, SecurityContext, Toleration, TopologySpreadConstraint};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use image::{Image, PullPolicy, PullSecret};
pub use inherited::InheritedMetadata;
pub use monitoring::Monitoring;
pub use network_policy::NetworkPolicy;
pub use otlp::Otlp;
pub use pods::{MAX_CORES, MIN_LIMIT_MIB, Resources, Spread};
pub use rebuild::{Rebuild, RebuildPhase, RebuildSource, RebuildStatus};
pub use rollout::{KnownImage, RestartStatus, Rollout, StuckStatus, Template, Window, WindowStatus};
pub use service::{ExternalTrafficPolicy, IpFamily, IpFamilyPolicy, Service, ServiceType};
pub use status::{Formation, KvClusterStatus, MemberRole, MemberStatus, ShardStatus};
pub use storage::{AutoGrow, Retention, Storage, StorageEngine, WhenDeleted, WhenScaled};
pub use tenancy::{AllowedNamespaces, FromNamespaces, Tenancy};
pub use trust::TrustStatus;
pub use tuning::{Expiry, Limits, LogFormat, LogLevel, Logging, Maintenance, Replication};

use crate::rules::{self, Rules};

/// The desired state of the cluster.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "kvfleet.dev",
    version = "v1alpha1",
    kind = "KvCluster",
    plural = "kvclusters",
    shortname = "kvc",
    category = "kvfleet",
    namespaced,
    doc = "A replicated, durable key-value store: one StatefulSet and one Raft group per shard, reached over REST through the Service of the same name.",
    status = "KvClusterStatus",
    derive = "PartialEq",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        description = "Whether the cluster serves and nothing is left to do",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Replicas",
        type_ = "string",
        description = "Members that are ready, of those that the spec asks for",
        json_path = ".status.readyMembers"
    ),
    printcolumn(
        name = "Primary",
        type_ = "string",
        description = "The pod that leads shard 0",
        json_path = ".status.shards[0].primary"
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        description = "The version every member runs",
        json_path = ".status.version"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        description = "Why the cluster is ready or not",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Shards",
        type_ = "integer",
        description = "Raft groups",
        json_path = ".spec.shards",
        priority = 1
    ),
    printcolumn(
        name = "Tenants",
        type_ = "integer",
        description = "Tenants placed on this cluster",
        json_path = ".status.tenants",
        priority = 1
    ),
    printcolumn(
        name = "Storage used",
        type_ = "string",
        description = "What the first member's volume holds",
        json_path = ".status.shards[0].members[0].storageUsed",
        priority = 1
    ),
    printcolumn(
        name = "Endpoint",
        type_ = "string",
        description = "The address of the data port inside the cluster",
        json_path = ".status.endpoint",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
pub struct KvClusterSpec {
    /// How many shards the tenants are spread over: 1 to 16. It may grow, and never shrink. Default 1.
    ///
    /// Each shard is a StatefulSet and a Raft group. A tenant lives on one shard and stays there; every pod answers
    /// for every tenant.
    #[serde(default = "default_shards")]
    #[schemars(extend("x-kubernetes-validations" = shards_rules()))]
    pub shards: i32,

    /// How many members each shard has: 1, 3, 5 or 7. Default 3.
    ///
    /// Writes need a majority of them, so 3 members survive the loss of one, and 5 the loss of two. Members are
    /// added and removed one at a time. The volumes of removed members stay, unless `storage.retention.whenScaled` is Delete.
    #[serde(default = "default_replicas")]
    #[schemars(extend("x-kubernetes-validations" = replicas_rules()))]
    pub replicas: i32,

    /// The image of the members. Default: the operator's node image when the cluster is made.
    ///
    /// A running cluster keeps its image (`status.shards[].image`) when the operator is upgraded. A change
    /// restarts the members, one at a time.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(extend("x-kubernetes-validations" = image::repository_rules()))]
    pub image: Image,

    /// Where members keep their data.
    pub storage: Storage,

    /// Processor and memory that each member asks for. Default: requests of 20m and 64Mi, and no limit.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(extend("x-kubernetes-validations" = pods::resource_rules()))]
    pub resources: Resources,

    /// Whether the members of a shard run on different nodes where possible (Preferred) or always (Required). Default Preferred.
    ///
    /// With Required, a member for which no node is left stays Pending. Either way members are spread over zones where
    /// possible; `topologySpreadConstraints` can require that too.
    #[serde(default)]
    pub spread: Spread,

    /// Where members may run, as in a Pod. A `podAntiAffinity` replaces that of `spread: Preferred`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Affinity")]
    pub affinity: Option<Affinity>,

    /// Labels that a node must have for a member to run on it, beside `kubernetes.io/os: linux`. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,

    /// Taints that members tolerate, as in a Pod. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,

    /// How members are spread over zones and nodes, as in a Pod. Default: evenly over zones where possible.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,

    /// The PriorityClass of the members' pods. Default: the namespace's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,

    /// Labels added to the members' pods. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "x-kubernetes-validations" = rules::rule(
        "self.all(key, !key.startsWith('kvfleet.dev/') && !key.startsWith('app.kubernetes.io/'))",
        "podLabels may not set kvfleet.dev/ or app.kubernetes.io/ labels: the operator finds its pods by them, so choose another prefix",
    )))]
    pub pod_labels: BTreeMap<String, String>,

    /// Annotations added to the members' pods. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "x-kubernetes-validations" = rules::rule(
        "self.all(key, !key.startsWith('kvfleet.dev/'))",
        "podAnnotations may not set kvfleet.dev/ annotations: the operator keeps its own there, so choose another prefix",
    )))]
    pub pod_annotations: BTreeMap<String, String>,

    /// The ServiceAccount of the members' pods, which must exist. Default: one named like the cluster, made by
    /// the operator.
    ///
    /// Members never talk to the API server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// The security context of the members' pods, as in a Pod. Default: user, group and fsGroup 65532.
    ///
    /// When it is set, a pod has only the ids that it names: `{}` leaves them to the platform, as OpenShift demands.
    /// `runAsNonRoot` stays true, and the seccomp profile is RuntimeDefault unless another is named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PodSecurityContext", extend("x-kubernetes-validations" = pods::non_root_rules("podSecurityContext")))]
    pub pod_security_context: Option<PodSecurityContext>,

    /// The security context of the members' container, as in a Pod. Default, also for fields that it leaves out: a
    /// read-only root file system, no capabilities, no privilege escalation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "SecurityContext", extend("x-kubernetes-validations" = pods::container_rules()))]
    pub container_security_context: Option<SecurityContext>,

    /// How long a member has to hand over leadership and finish its requests before it is killed, from 10 to 3600. Default 45.
    #[serde(default = "pods::default_grace_seconds")]
    #[schemars(range(min = 10, max = 3600))]
    pub termination_grace_period_seconds: i64,

    /// Labels and annotations of every object that is made for the cluster: pods, volume claims and Secrets too. A change
    /// restarts no member.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub inherited_metadata: InheritedMetadata,

    /// The Service that clients use. It carries the cluster's name.
    #[serde(default)]
    pub service: Service,

    /// Who may connect to the members, where the network enforces NetworkPolicies.
    #[serde(default)]
    pub network_policy: NetworkPolicy,

    /// How the members' metrics are collected.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub monitoring: Monitoring,

    /// An OpenTelemetry collector that members send their metrics and the spans of sampled requests to. Default: none.
    ///
    /// A change restarts the members one by one. A change to the content of its Secrets does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub otlp: Option<Otlp>,

    /// Which namespaces may hold Tenants of this cluster, and their defaults and upper limits.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub tenancy: Tenancy,

    /// Timing and batching of the replication between members.
    ///
    /// A change restarts the members, one at a time.
    #[serde(default)]
    pub replication: Replication,

    /// Limits of single requests. A change is in force without a restart.
    #[serde(default)]
    pub limits: Limits,

    /// How soon expired records free their space, and how long changes are kept. A change is in force without a restart.
    #[serde(default)]
    pub expiry: Expiry,

    /// What members write to their standard output.
    #[serde(default)]
    pub logging: Logging,

    /// Switches for a person who works on the cluster.
    #[serde(default)]
    pub maintenance: Maintenance,

    /// Rebuilds a shard whose quorum is permanently lost from its most advanced survivor. Acknowledged writes
    /// that the survivor lacks are lost. Default: none.
    ///
    /// It is obeyed once, and only if it is set while `Available` is false. Left in the manifest it does
    /// nothing. `status.shards[].rebuild` shows the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<Rebuild>,

    /// While true, this KvCluster, its volume claims and its namespace cannot be deleted. Default false.
    #[serde(default)]
    pub deletion_protection: bool,
}

fn shards_rules() -> Rules {
    let bounded = rules::rule(
        "self >= 1 && self <= 16",
        "shards must be between 1 and 16: for more, make another KvCluster",
    );
    let message =
        "shards cannot shrink, because tenants stay on their shard: keep the number, or export the tenants into a smaller KvCluster";
    [bounded, rules::transition("self >= oldSelf", message)].concat()
}

fn replicas_rules() -> Rules {
    let rule = |rule, advice| rules::rule(rule, &format!("replicas must be 1, 3, 5 or 7: {advice}"));
    [
        rule(
            "self >= 1",
            "to stop all members and keep the data, set maintenance.hibernated to true",
        ),
        rule("self <= 7", "for more capacity, raise shards"),
        rule(
            "self < 1 || self > 7 || self % 2 == 1",
            "an even number needs a larger majority and survives no more failures",
        ),
    ]
    .concat()
}

fn default_shards() -> i32 {
    1
}

fn default_replicas() -> i32 {
    3
}

/// How much memory a member needs beside its data, where that is in memory too.
pub const PROCESS_MEMORY_MIB: u64 = 512;

/// Data in memory counts to the pod's, so what the pod is given must hold both.
fn memory_rule(part: &str) -> Rules {
    let (size, memory) = ("self.spec.storage.size", format!("self.spec.resources.{part}['memory']"));
    let rule = format!(
        "self.spec.storage.engine != 'memory' || !has(self.spec.resources) || !has(self.spec.resources.{part}) \
         || !('memory' in self.spec.resources.{part}) || !{} \
         || quantity(string({memory})).compareTo(quantity(string({size})).add(quantity('{PROCESS_MEMORY_MIB}Mi'))) >= 0",
        rules::is_quantity(size)
    );
    let message = format!(
        "resources.{part}.memory must be at least storage.size and {PROCESS_MEMORY_MIB}Mi with storage.engine memory, because the data counts to \
         the pod's memory: raise it, or leave it out"
    );
    rules::at_field("spec.resources", rules::rule(&rule, &message))
}

/// The rules on the object as a whole, which see its name.
pub(crate) fn object_rules() -> Rules {
    [
        memory_rule("requests"),
        memory_rule("limits"),
        rules::at_field(
            "spec.maintenance.fencedMembers",
            rules::rule(
                "!has(self.spec.maintenance.fencedMembers) || size(self.spec.maintenance.fencedMembers) * 2 < self.spec.replicas",
                "maintenance.fencedMembers must name fewer than half of replicas, so that a majority serves: name fewer pods",
            ),
        ),
        rules::at_field(
            "spec.maintenance.hibernated",
            rules::rule(
                "self.spec.storage.engine != 'memory' || !self.spec.maintenance.hibernated",
                "maintenance.hibernated cannot be true with storage.engine memory, because the data would go with the pods: leave it out",
            ),
        ),
        rules::at_field(
            "spec.rebuild.shard",
            rules::rule(
                "!has(self.spec.rebuild) || self.spec.rebuild.shard < self.spec.shards",
                "rebuild.shard must be below shards: name the index of the shard that has lost its quorum",
            ),
        ),
        storage::no_shrink_rule(),
        rules::rule(
            "self.metadata.name.matches('^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$')",
            "metadata.name must be at most 40 characters: lower-case letters, digits and `-`, beginning with a letter and ending \
             with a letter or digit, because the names of pods and Services are made from it",
        ),
        rules::rule(
            "!self.metadata.name.matches('-(peers|primary|s[0-9]+)$')",
            "metadata.name may not end in -peers, -primary or -s and a number: another cluster's Services and pods may have that name",
        ),
    ]
    .concat()
}
