//! `spec.networkPolicy`: network access to and from the members.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Network access to the members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicy {
    /// Whether to create a NetworkPolicy. Default true.
    ///
    /// It opens the peer port only to members, and the admin port also to the operator and to the pods of backups, restores and moves.
    /// Members may connect only to each other, DNS and the `otlp` collector.
    #[serde(default = "enabled")]
    pub enabled: bool,

    /// Sources allowed on the data and Redis ports, as `from` in a NetworkPolicy. Default: the namespaces that may hold Tenants, or any
    /// address if `service.type` is not ClusterIP.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub data_from: Vec<NetworkPolicyPeer>,

    /// Sources allowed on the metrics port, as `from` in a NetworkPolicy. Default: the cluster's namespace.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub metrics_from: Vec<NetworkPolicyPeer>,

    /// Destinations allowed on the port of `otlp.endpoint`, as `to` in a NetworkPolicy. Default: any address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub otlp_to: Vec<NetworkPolicyPeer>,
}

impl Default for NetworkPolicy {
    fn default() -> Self {
        NetworkPolicy {
            enabled: enabled(),
            data_from: Vec::new(),
            metrics_from: Vec::new(),
            otlp_to: Vec::new(),
        }
    }
}

fn enabled() -> bool {
    true
}
