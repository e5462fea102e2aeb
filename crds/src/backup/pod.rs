//! `spec.pod` of a KvBackup or KvRestore: settings of the pods that run `kvbackup`.

use std::collections::BTreeMap;

use k8s_openapi::api::{core::v1::Toleration, networking::v1::NetworkPolicyEgressRule};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    cluster::{Resources, resource_rules},
    rules,
};

/// Settings of the pods that run `kvbackup`. They override what the pods inherit from the cluster's members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodSettings {
    /// The kvbackup image, with its tag or digest. Default: the operator's backup image.
    ///
    /// With `repository.volume`, it must be from the same image repository as the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^\w[-.\w/:@]*$') && !self.contains('//')",
        "pod.image must be an image reference without a scheme or spaces, such as registry.example.com/team/kvbackup:1.2.3",
    )))]
    pub image: Option<String>,

    /// An existing ServiceAccount, for `workloadIdentity`. Its Kubernetes API token is never mounted.
    ///
    /// Default: that of the members. With `workloadIdentity` or `image`, it is the namespace's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("pod.serviceAccountName", "ServiceAccount")))]
    pub service_account_name: Option<String>,

    /// CPU and memory of kvbackup. Default: requests of 20m and 64Mi, and limits if the members have them, within any LimitRange.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    #[schemars(extend("x-kubernetes-validations" = resource_rules()))]
    pub resources: Resources,

    /// Labels that a node must have, in addition to `kubernetes.io/os: linux`.
    ///
    /// Default: the members' node selector and node affinity, except with `repository.volume`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,

    /// Taints that the pods tolerate, in addition to the members' tolerations. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,

    /// Labels added to the cluster's `podLabels`. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "x-kubernetes-validations" = rules::rule(
        "self.all(key, !key.startsWith('kvfleet.dev/') && !key.startsWith('app.kubernetes.io/'))",
        "pod.labels may not set kvfleet.dev/ or app.kubernetes.io/ labels: the operator finds its pods by them, so choose another prefix",
    )))]
    pub labels: BTreeMap<String, String>,

    /// Annotations added to the cluster's `podAnnotations`. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "x-kubernetes-validations" = rules::rule(
        "self.all(key, !key.startsWith('kvfleet.dev/'))",
        "pod.annotations may not set kvfleet.dev/ annotations: the operator keeps its own there, so choose another prefix",
    )))]
    pub annotations: BTreeMap<String, String>,

    /// Allowed destinations other than the members and DNS, as `egress` in a NetworkPolicy. `[]` allows none. Default: any address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub egress: Option<Vec<NetworkPolicyEgressRule>>,
}
