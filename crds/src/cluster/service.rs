//! `spec.service`: the client Service.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::metadata_rules::{label_rules, label_value};
use crate::rules::{self, Rules};

/// The Service that clients use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = service_rules()))]
pub struct Service {
    /// The Service type: ClusterIP (inside the Kubernetes cluster only), NodePort (on every node) or LoadBalancer (the provider's load
    /// balancer). Default ClusterIP.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,

    /// The https address at which clients outside Kubernetes reach the data port, such as `https://kv.example.org`. Default: none.
    ///
    /// Each Tenant's Secret gets it as `externalEndpoint`, which `kubectl kv` uses. The operator's certificate includes its host. The field
    /// exposes nothing: set `type`, or create an Ingress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^https://[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*(:[1-9][0-9]{0,4})?/?$')",
        "service.externalUrl must be https:// with a host name in lower case or an IPv4 address, and no path: https://kv.example.org:8080",
    )))]
    pub external_url: Option<String>,

    /// Annotations of the Service, such as those that a load balancer reads. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub annotations: BTreeMap<String, String>,

    /// Labels of the Service. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend(
        "maxProperties" = 32,
        "additionalProperties" = label_value(),
        "x-kubernetes-validations" = label_rules("service.labels"),
    ))]
    pub labels: BTreeMap<String, String>,

    /// Fixed ports on every node, for the types NodePort and LoadBalancer. Default: Kubernetes chooses them.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub node_ports: NodePorts,

    /// The load balancer implementation. Immutable while the type is LoadBalancer. Default: the provider's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,

    /// The networks that the load balancer allows, such as `10.0.0.0/8`. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 49)), extend("x-kubernetes-validations" = rules::rule(
        "self.all(range, range.matches('^[0-9a-fA-F:.]+/[0-9]{1,3}$'))",
        "service.loadBalancerSourceRanges must hold networks in CIDR notation: write 10.0.0.0/8, or 192.0.2.1/32 for one address",
    )))]
    pub load_balancer_source_ranges: Vec<String>,

    /// Local preserves an external client's address; Cluster lets every node accept its traffic. Default Cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ExternalTrafficPolicy")]
    pub external_traffic_policy: Option<ExternalTrafficPolicy>,

    /// The members that the client Service prefers: those in the client's zone (PreferSameZone, or its older name PreferClose) or on the
    /// client's node (PreferSameNode). Default: no preference.
    ///
    /// PreferClose needs Kubernetes 1.31, and the other values need 1.34. If Kubernetes rejects or drops the value, the Service has no
    /// preference and the KvCluster is Degraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "TrafficDistribution")]
    pub traffic_distribution: Option<TrafficDistribution>,

    /// Whether the client and primary Services have addresses of one IP family or both. Default SingleStack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "IpFamilyPolicy")]
    pub ip_family_policy: Option<IpFamilyPolicy>,

    /// The IP families of these Services, in order. Delete both Services after changing the first. Default: the Kubernetes cluster's
    /// families.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2), inner(length(max = 4)))]
    pub ip_families: Vec<IpFamily>,
}

impl Service {
    /// Returns the host of `externalUrl`.
    pub fn external_host(&self) -> Option<&str> {
        self.external_url.as_ref()?.strip_prefix("https://")?.split([':', '/']).next()
    }
}

/// The node ports of the client Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("x-kubernetes-validations" = rules::rule(
    "!has(self.data) || !has(self.redis) || self.data != self.redis",
    "service.nodePorts.data and redis are equal: give each its own port",
)))]
pub struct NodePorts {
    /// The node port for REST. It must be free and in the Kubernetes cluster's range, usually 30000 to 32767. Default: any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub data: Option<i32>,

    /// The node port for the Redis protocol. Default: any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub redis: Option<i32>,
}

/// Rejects in the KvCluster any setting that Kubernetes would reject in the Service.
fn service_rules() -> Rules {
    [
        rules::rule(
            "self.type == 'LoadBalancer' || (!has(self.loadBalancerClass) \
             && (!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0))",
            "service.loadBalancerClass and loadBalancerSourceRanges need a load balancer: set service.type to LoadBalancer, or leave them out",
        ),
        rules::rule(
            "self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)",
            "service.externalTrafficPolicy needs traffic from outside: set service.type to NodePort or LoadBalancer, or leave it out",
        ),
        rules::rule(
            "self.type != 'ClusterIP' || !has(self.nodePorts) || (!has(self.nodePorts.data) && !has(self.nodePorts.redis))",
            "service.nodePorts needs traffic from outside: set service.type to NodePort or LoadBalancer, or leave it out",
        ),
        rules::rule(
            "!has(self.ipFamilies) || size(self.ipFamilies) < 2 \
             || (self.ipFamilies[0] != self.ipFamilies[1] && has(self.ipFamilyPolicy) && self.ipFamilyPolicy != 'SingleStack')",
            "service.ipFamilies has two entries: name each family once, and set service.ipFamilyPolicy to PreferDualStack or RequireDualStack",
        ),
        rules::transition(
            "self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || (has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) \
             && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass))",
            "service.loadBalancerClass cannot change while there is a load balancer: set service.type to ClusterIP first",
        ),
    ]
    .concat()
}

/// The type of a Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceType {
    /// From inside the Kubernetes cluster only.
    #[default]
    ClusterIP,
    /// On a port of every node.
    NodePort,
    /// Through the provider's load balancer.
    LoadBalancer,
}

/// The nodes that accept external traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExternalTrafficPolicy {
    /// Every node.
    Cluster,
    /// Nodes that run a member.
    Local,
}

/// The endpoints that a Service prefers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficDistribution {
    /// Those in the client's zone.
    PreferSameZone,
    /// Those on the client's node.
    PreferSameNode,
    /// The older name of PreferSameZone.
    PreferClose,
}

/// The number of IP families of a Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum IpFamilyPolicy {
    /// One.
    SingleStack,
    /// Both, if the Kubernetes cluster has them.
    PreferDualStack,
    /// Both, or the Service is rejected.
    RequireDualStack,
}

/// A version of the Internet Protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum IpFamily {
    /// Version 4.
    IPv4,
    /// Version 6.
    IPv6,
}
