//! The `KvCluster` resource: a replicated, durable key-value store. Each section of the spec has its own submodule.

#![allow(
    clippy::duplicated_attributes,
    reason = "the lint mistakes the arguments of two printer columns for a duplicated attribute"
)]

mod auth;
mod certificates;
mod image;
mod inherited;
mod monitoring;
mod moves;
mod naming;
mod network_policy;
mod otlp;
mod pods;
mod rebuild;
mod redis;
mod retained;
mod rollout;
mod service;
mod status;
mod storage;
mod switchover;
mod tenancy;
mod tls;
mod tuning;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, PodSecurityContext, SecurityContext, Toleration, TopologySpreadConstraint};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use auth::{Auth, AuthStatus, IssuerStatus, KUBERNETES_ISSUER, OidcIssuer};
pub use certificates::{CertificateStatus, CertificateUsage};
pub use image::{Image, PullPolicy, PullSecret};
pub use inherited::InheritedMetadata;
pub use monitoring::Monitoring;
pub use moves::{MovePhase, MoveStatus, Pin};
pub use naming::Naming;
pub use network_policy::NetworkPolicy;
pub use otlp::Otlp;
pub(crate) use pods::resource_rules;
pub use pods::{MAX_CORES, MAX_LIMIT_CORES, MIN_LIMIT_MIB, PodDefaults, Resources, Spread};
pub use rebuild::{Rebuild, RebuildPhase, RebuildSource, RebuildStatus};
pub use redis::Redis;
pub use retained::{Purge, PurgeStatus, RetainedTenant, RetainedTotal};
pub use rollout::{KnownImage, RestartStatus, Rollout, StuckStatus, Template, Window, WindowStatus};
pub use service::{ExternalTrafficPolicy, IpFamily, IpFamilyPolicy, NodePorts, Service, ServiceType, TrafficDistribution};
pub use status::{Formation, InitialRestoreStatus, KvClusterStatus, MemberRole, MemberStatus, ShardStatus, SigningKeyStatus, TrustStatus};
pub use storage::{AutoGrow, Retention, Storage, StorageEngine, VolumeChangeStatus, WhenDeleted, WhenScaled};
pub use switchover::{Switchover, SwitchoverPhase, SwitchoverStatus};
pub use tenancy::{AllowedNamespaces, FromNamespaces, Tenancy, TenantOverride};
pub use tls::{Tls, TlsMode, TlsStatus};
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
        description = "Whether the cluster is available and converged",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Replicas",
        type_ = "string",
        description = "Ready members out of the desired number",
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
        description = "Space used on the first member's volume",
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
    /// The number of shards that tenants are spread over, from 1 to 16. Default 1.
    ///
    /// Each shard is a StatefulSet and a Raft group. A tenant lives on one shard, but every pod accepts requests for every tenant. Lowering
    /// the number moves the tenants of the highest shards to the others, and then removes those shards.
    #[serde(default = "default_shards")]
    #[schemars(extend("x-kubernetes-validations" = shards_rules()))]
    pub shards: i32,

    /// The number of members per shard: 1, 3, 5 or 7. Default 3.
    ///
    /// Writes need a majority, so 3 members tolerate one failure and 5 tolerate two. Members are added and removed one at a time. The
    /// volumes of removed members are kept unless `storage.retention.whenScaled` is Delete.
    #[serde(default = "default_replicas")]
    #[schemars(extend("x-kubernetes-validations" = replicas_rules()))]
    pub replicas: i32,

    /// The member image. Default: the operator's node image when the cluster is created.
    ///
    /// A running cluster keeps its image (`status.shards[].image`) when the operator is upgraded. A change restarts the members, one at a
    /// time.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(extend("x-kubernetes-validations" = image::repository_rules()))]
    pub image: Image,

    /// The members' data storage.
    pub storage: Storage,

    /// CPU and memory of each member. Default: requests of 100m and 512Mi and no limit, within any LimitRange.
    ///
    /// A cluster whose `status.podDefaults` is Minimal requests 20m and 64Mi instead.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(extend("x-kubernetes-validations" = pods::resource_rules()))]
    pub resources: Resources,

    /// Whether the members of a shard run on different nodes where possible (Preferred) or always (Required). Default Preferred.
    ///
    /// With Required, a member stays Pending if no node is left for it. Either way, members are spread over zones where possible;
    /// `topologySpreadConstraints` can require that too.
    #[serde(default)]
    pub spread: Spread,

    /// Affinity rules, as in a Pod. A `podAntiAffinity` replaces the one from `spread: Preferred`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Affinity")]
    pub affinity: Option<Affinity>,

    /// Labels that a node must have to run a member, in addition to `kubernetes.io/os: linux`. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,

    /// Taints that members tolerate, as in a Pod. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,

    /// Spread constraints of the members, as in a Pod. Default: evenly over zones where possible.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,

    /// The PriorityClass of the members' pods. Default: that of the operator's chart, unless `status.podDefaults` is Minimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,

    /// The RuntimeClass of the cluster's pods, such as a sandbox. Default: the node's default runtime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("runtimeClassName", "RuntimeClass")))]
    pub runtime_class_name: Option<String>,

    /// The scheduler of the cluster's pods. Default: the default scheduler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("schedulerName", "scheduler")))]
    pub scheduler_name: Option<String>,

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

    /// An existing ServiceAccount for the members' pods. Default: the operator creates one named after the cluster.
    ///
    /// Members never call the API server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// The security context of the members' pods, as in a Pod. Default: user, group and fsGroup 65532.
    ///
    /// If set, only the ids that it specifies are used: `{}` leaves them to the platform, as OpenShift requires. `runAsNonRoot` stays true,
    /// and the seccomp profile defaults to RuntimeDefault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PodSecurityContext", extend("x-kubernetes-validations" = pods::non_root_rules("podSecurityContext")))]
    pub pod_security_context: Option<PodSecurityContext>,

    /// The security context of the members' container, as in a Pod. Default, also for omitted fields: a read-only root file system, no
    /// capabilities, no privilege escalation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "SecurityContext", extend("x-kubernetes-validations" = pods::container_rules()))]
    pub container_security_context: Option<SecurityContext>,

    /// Seconds that a member has to transfer leadership and finish its requests before it is killed, from 10 to 3600. Default 45.
    #[serde(default = "pods::default_grace_seconds")]
    #[schemars(range(min = 10, max = 3600))]
    pub termination_grace_period_seconds: i64,

    /// Labels and annotations for every object of the cluster, including pods, PVCs and Secrets. A change restarts no member.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub inherited_metadata: InheritedMetadata,

    /// The client Service. It has the cluster's name.
    #[serde(default)]
    pub service: Service,

    /// TLS on the data port. A change takes effect without a restart. Default: a new cluster serves TLS.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub tls: Tls,

    /// The Redis protocol. A change restarts the members, one at a time. Default: off.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub redis: Redis,

    /// Network access to the members, if the network enforces NetworkPolicies.
    #[serde(default)]
    pub network_policy: NetworkPolicy,

    /// Collection of the members' metrics.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub monitoring: Monitoring,

    /// An OpenTelemetry collector that members send their metrics and the spans of sampled requests to. Default: none.
    ///
    /// A change restarts the members one by one. A change to the content of its Secrets does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub otlp: Option<Otlp>,

    /// The namespaces that may hold Tenants of this cluster, and the names, limits and shards of its tenants.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub tenancy: Tenancy,

    /// The OIDC issuers that Tenants' grants may refer to, and the overlap of signing keys. A change takes effect without a restart.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub auth: Auth,

    /// Timing and batching of the replication between members.
    ///
    /// A change restarts the members, one at a time.
    #[serde(default)]
    pub replication: Replication,

    /// Per-request limits. A change takes effect without a restart.
    #[serde(default)]
    pub limits: Limits,

    /// Cleanup of expired records and retention of changes. A change takes effect without a restart.
    #[serde(default)]
    pub expiry: Expiry,

    /// The members' logs on standard error.
    #[serde(default)]
    pub logging: Logging,

    /// Controls for cluster maintenance.
    #[serde(default)]
    pub maintenance: Maintenance,

    /// Rebuilds a shard whose quorum is permanently lost from its most advanced survivor. Acknowledged writes that the survivor lacks are
    /// lost. Default: none.
    ///
    /// It runs once, and only if it is set while `Available` is false. Leaving it in the manifest has no effect. `status.shards[].rebuild`
    /// shows the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<Rebuild>,

    /// A KvRestore in this namespace that fills a new cluster. Tenants and backups wait until it has completed. Default: none.
    ///
    /// It applies only if it is set when the cluster is first formed, so it may stay in the manifest. Removing it ends the wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::rule(
        "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
        "initialRestore must be the name of a KvRestore in this namespace: lower-case letters, digits and `-`",
    )))]
    pub initial_restore: Option<String>,

    /// While true, this KvCluster, its volume claims and its namespace cannot be deleted, nor `shards` lowered. Default false.
    #[serde(default)]
    pub deletion_protection: bool,
}

impl KvCluster {
    /// Returns `maintenance.purge` until status has its result.
    pub fn pending_purge(&self) -> Option<&Purge> {
        let result = self.status.as_ref().and_then(|status| status.purge.as_ref());
        let request = self.spec.maintenance.purge.as_ref();
        request.filter(|request| result.is_none_or(|result| result.request != **request))
    }

    /// Returns the name of the KvRestore that must complete before a Tenant is placed or a backup starts. A cluster that the operator has
    /// not seen yet counts as new.
    pub fn awaited_restore(&self) -> Option<&str> {
        let is_waiting = self
            .status
            .as_ref()
            .is_none_or(|status| status.shards.is_empty() || status.initial_restore.is_some());
        if is_waiting { self.spec.initial_restore.as_deref() } else { None }
    }
}

fn shards_rules() -> Rules {
    rules::rule(
        "self >= 1 && self <= 16",
        "shards must be between 1 and 16: for more, create another KvCluster",
    )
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
            "an even number needs a larger majority and tolerates no more failures",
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

/// Memory that a member needs in addition to its data with the memory engine, in MiB.
pub const PROCESS_MEMORY_MIB: u64 = 512;

/// With the memory engine, data counts toward the pod's memory, so the pod must have enough for both the data and the process.
fn memory_rule(part: &str) -> Rules {
    let size = "self.spec.storage.size";
    let memory = format!("self.spec.resources.{part}['memory']");
    let rule = format!(
        "self.spec.storage.engine != 'memory' || !has(self.spec.resources) || !has(self.spec.resources.{part}) \
         || !('memory' in self.spec.resources.{part}) || !{} \
         || quantity(string({memory})).compareTo(quantity(string({size})).add(quantity('{PROCESS_MEMORY_MIB}Mi'))) >= 0",
        rules::is_quantity(size)
    );
    let message = format!(
        "resources.{part}.memory must be at least storage.size plus {PROCESS_MEMORY_MIB}Mi with storage.engine memory, because the data \
         counts toward the pod's memory: raise it, or omit it"
    );
    rules::at_field("spec.resources", rules::rule(&rule, &message))
}

/// Returns the rules on the root of the object, which can read its name.
pub(crate) fn object_rules() -> Rules {
    [
        // Fields of the spec that depend on each other.
        memory_rule("requests"),
        memory_rule("limits"),
        tenancy::naming_rule(),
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
                "maintenance.hibernated cannot be true with storage.engine memory, because stopping the pods would lose the data: omit it",
            ),
        ),
        rules::at_field(
            "spec.rebuild.shard",
            rules::rule(
                "!has(self.spec.rebuild) || self.spec.rebuild.shard < self.spec.shards",
                "rebuild.shard must be below shards: use the index of the shard that has lost its quorum",
            ),
        ),
        rules::at_field(
            "spec.tenancy.placement",
            rules::rule(
                "!has(self.spec.tenancy) || !has(self.spec.tenancy.placement) \
                 || self.spec.tenancy.placement.all(pin, pin.shard < self.spec.shards)",
                "tenancy.placement[].shard must be below shards: change or remove the entry, or raise shards",
            ),
        ),
        rules::at_field(
            "spec.shards",
            rules::transition(
                "!self.spec.deletionProtection || self.spec.shards >= oldSelf.spec.shards",
                "shards cannot shrink while deletionProtection is true: keep the number, or set deletionProtection to false",
            ),
        ),
        rules::at_field(
            "spec.service.nodePorts.redis",
            rules::rule(
                "!has(self.spec.service.nodePorts) || !has(self.spec.service.nodePorts.redis) \
                 || (has(self.spec.redis) && self.spec.redis.enabled)",
                "service.nodePorts.redis needs the Redis port: set redis.enabled to true, or leave it out",
            ),
        ),
        storage::no_shrink_rule(),
        tls::exposure_rule(),
        // The name, from which the names of pods and Services derive.
        rules::rule(
            "self.metadata.name.matches('^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$')",
            "metadata.name must be at most 40 characters: lower-case letters, digits and `-`, beginning with a letter and ending \
             with a letter or digit, because the names of pods and Services derive from it",
        ),
        rules::rule(
            "!self.metadata.name.matches('-(peers|primary|s[0-9]+)$')",
            "metadata.name may not end in -peers, -primary or -s and a number: another cluster's Services and pods may have that name",
        ),
    ]
    .concat()
}
