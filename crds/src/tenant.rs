//! The `Tenant` resource: a namespace of keys in a `KvCluster`, with its quota, limits and credentials. The operator resolves the defaults
//! of omitted fields.

#![allow(
    clippy::duplicated_attributes,
    reason = "the lint mistakes the arguments of two printer columns for a duplicated attribute"
)]

mod grant;
mod policy;
mod secret_template;
mod status;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use grant::{Grant, GrantRule, GrantState, GrantStatus, OidcHolder, PasswordSource, RequiredClaim, Scope};
pub use policy::{Access, LimitValues, TenantPolicy};
pub use secret_template::SecretTemplate;
pub use status::{CredentialsStatus, LimitSource, LimitStatus, ResolvedClusterRef, ResolvedQuota, TenantStatus, TenantUsage};

use crate::{
    duration::Duration,
    rules::{self, Rules},
};

/// A DNS label (RFC 1123).
pub(crate) const DNS_LABEL: &str = "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$";

/// The desired state of the tenant.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "kvfleet.dev",
    version = "v1alpha1",
    kind = "Tenant",
    plural = "tenants",
    shortname = "kvt",
    category = "kvfleet",
    namespaced,
    doc = "A namespace of keys in a KvCluster, with a quota, limits, a policy for expiry, and credentials of its own.",
    status = "TenantStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Ready",
        type_ = "string",
        description = "Whether every member enforces this configuration",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Cluster",
        type_ = "string",
        description = "The KvCluster that holds the tenant",
        json_path = ".spec.clusterRef.name"
    ),
    printcolumn(
        name = "Used",
        type_ = "string",
        description = "Storage in use, in steps of 1% of the quota",
        json_path = ".status.usage.storage"
    ),
    printcolumn(
        name = "Quota",
        type_ = "string",
        description = "The effective storage quota",
        json_path = ".status.quota.storage"
    ),
    printcolumn(
        name = "Keys",
        type_ = "integer",
        description = "Keys in use, in steps of 1% of the quota",
        json_path = ".status.usage.keys"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        description = "Why the tenant is ready or not",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Pressure",
        type_ = "string",
        description = "Whether the tenant is near or at a quota",
        json_path = ".status.conditions[?(@.type==\"QuotaPressure\")].reason"
    ),
    printcolumn(
        name = "Endpoint",
        type_ = "string",
        description = "The tenant's URL inside the Kubernetes cluster",
        json_path = ".status.endpoint",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::immutable(
    "tenantName",
    "tenantName may not change, appear or disappear: it is in the URLs of the tenant's data, so create another Tenant",
)))]
pub struct TenantSpec {
    /// The KvCluster that holds the tenant. It cannot change.
    #[schemars(extend("x-kubernetes-validations" = rules::transition(
        "self == oldSelf",
        "clusterRef may not change: the tenant's data would stay behind, so create another Tenant",
    )))]
    pub cluster_ref: ClusterRef,

    /// The tenant's name in URLs: a DNS label, unique in its KvCluster. It cannot change. Default: the Tenant's
    /// own name.
    ///
    /// It is required if the Tenant's own name is not a DNS label. With `tenancy.naming: Namespaced` in the KvCluster, the namespace is
    /// added to it: see `status.tenantName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), extend("x-kubernetes-validations" = rules::rule(
        &format!("self.matches('{DNS_LABEL}')"),
        "tenantName must be a DNS label: lower-case letters, digits and `-`, at most 63, beginning and ending with a letter or digit",
    )))]
    pub tenant_name: Option<String>,

    /// The tenant's storage quota.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = policy::section("quota"))]
    pub quota: LimitValues,

    /// Per-record and per-batch limits.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = policy::section("limits"))]
    pub limits: LimitValues,

    /// Record expiry.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = policy::section("ttl"))]
    pub ttl: LimitValues,

    /// The tenant's rate limits.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(transform = policy::section("rateLimit"))]
    pub rate_limit: LimitValues,

    /// The tenant's share of contended capacity, from 1 to 100. Default: the cluster's, or else 1.
    ///
    /// Tenants that compete for a member's CPU or the shard's write path get capacity in proportion to their weights. It is not a limit,
    /// and has no effect without contention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100), extend("x-kubernetes-validations" = policy::weight_rules()))]
    pub weight: Option<u32>,

    /// The accepted requests. Default ReadWrite.
    ///
    /// ReadOnly rejects every write, but records still expire. Suspended rejects everything.
    #[serde(default)]
    pub access: Access,

    /// The policy for a write that exceeds the quota. Default Reject.
    ///
    /// Reject fails it with 403. LeastRecentlyUsed makes the tenant a cache: the write evicts as many of the least recently used records as
    /// it needs.
    #[serde(default)]
    pub eviction: Eviction,

    /// The consistency level of a read that names none, and of reads on the Redis port. Default linearizable.
    ///
    /// With leader, a read on the primary needs no round trip between members. It can be stale if one member's clock runs more than twice
    /// as fast as another's, or if the primary's machine is suspended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ReadConsistency")]
    pub consistency: Option<ReadConsistency>,

    /// The credentials that the operator writes for the tenant's users.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub credentials: Credentials,

    /// Further credentials with their own permissions: at most 32, and 32 KiB in total.
    ///
    /// An edit also applies to tokens that were issued before. Removing a grant revokes its token permanently.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend(
        "x-kubernetes-list-type" = "map",
        "x-kubernetes-list-map-keys" = ["name"],
        "x-kubernetes-validations" = grant::list_rules(),
    ))]
    pub grants: Vec<Grant>,

    /// The policy for the data when the Tenant is deleted. Default Retain.
    ///
    /// Retain keeps it, inaccessible, for a new Tenant of the same namespace and name. A namespace that was deleted and created again
    /// needs the KvCluster's consent. Delete destroys the data before the Tenant is removed.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
}

/// The KvCluster that holds a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// The KvCluster's name.
    #[schemars(length(min = 1, max = 40), extend("x-kubernetes-validations" = rules::ratcheted("self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        "clusterRef.name must be the name of a KvCluster, such as prod: lower-case letters, digits and `-`; its namespace goes into clusterRef.namespace",
    )))]
    pub name: String,

    /// The KvCluster's namespace. Default: the Tenant's own.
    ///
    /// A KvCluster in another namespace must allow this one in its `tenancy.allowedNamespaces`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), extend("x-kubernetes-validations" = rules::rule(
        &format!("self.matches('{DNS_LABEL}')"),
        "clusterRef.namespace must be the name of a namespace: lower-case letters, digits and `-`; leave it out for the Tenant's own",
    )))]
    pub namespace: Option<String>,
}

/// The policy for a write that exceeds the tenant's quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Eviction {
    /// Reject the write.
    #[default]
    Reject,
    /// Evict the least recently used records.
    LeastRecentlyUsed,
}

/// A tenant's default read consistency. The names are those of the `consistency` parameter of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReadConsistency {
    /// A majority confirms the leader for each read.
    Linearizable,
    /// The leader relies on its lease.
    Leader,
}

/// The credentials of a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Credentials {
    /// The Secret that receives the tenant's name, endpoint and token. A Secret with another owner is not changed. Default: the Tenant's
    /// name plus `-kv-credentials`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), extend("x-kubernetes-validations" = rules::rule(
        "self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')",
        "credentials.secretName must be the name of a Secret: lower-case letters, digits, `-` and `.`, beginning and ending with a letter or digit",
    )))]
    pub secret_name: Option<String>,

    /// Whether the Tenant has its own token, which may read and write every key. Default true.
    ///
    /// False revokes that token and leaves it out of the Secret, so that only grants give access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<bool>,

    /// The rotation interval of the Tenant's own token and its grants' tokens, from 10s to 87600h. Default: never.
    ///
    /// The previous token stays valid for half of this time, at most 24h. Clients must read the Secret again within that overlap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Duration", extend("x-kubernetes-validations" = rules::duration("credentials.rotateEvery", "10s", "87600h")))]
    pub rotate_every: Option<Duration>,

    /// Tokens of a lower generation are revoked at once, without overlap. Default 1.
    ///
    /// After a leak, set it above `status.credentials.generation`: the Secret gets a new token. Lowering it restores no token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000_000_u64))]
    pub min_generation: Option<u64>,

    /// Additional keys, labels and annotations for every Secret that the Tenant owns. Default: none.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub secret_template: SecretTemplate,
}

impl Credentials {
    /// Returns `token`, or its default.
    pub fn has_token(&self) -> bool {
        self.token.unwrap_or(true)
    }
}

/// The policy for a tenant's data when the Tenant is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DeletionPolicy {
    /// Keep the data, inaccessible.
    #[default]
    Retain,
    /// Delete the data before the Tenant is removed.
    Delete,
}

/// Returns the rules on the root of the object, which can read its name.
pub(crate) fn object_rules() -> Rules {
    [
        rules::rule(
            "self.metadata.name.size() <= 200",
            "metadata.name must be at most 200 characters: the name of the credentials Secret derives from it",
        ),
        rules::rule(
            &format!("has(self.spec.tenantName) || self.metadata.name.matches('{DNS_LABEL}')"),
            "tenantName is required, because metadata.name is not a DNS label and cannot be used in URLs: set spec.tenantName, or \
             rename the Tenant to at most 63 lower-case letters, digits and `-`",
        ),
        grant::object_rules(),
    ]
    .concat()
}
