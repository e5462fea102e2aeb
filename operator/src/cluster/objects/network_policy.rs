//! Builds the NetworkPolicy. Policies are additive, so it allows only the traffic that the spec requests, and all that members need in a
//! default-deny namespace.
//!
//! The kubelet's probes need no rule: a pod is always reachable from its own node.

use k8s_openapi::{
    api::networking::v1::{
        NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};
use kvfleet_crds::{
    KvClusterSpec,
    cluster::{FromNamespaces, Otlp, ServiceType},
    names::{LABEL_APPLICATION, Labels, MANAGER, PORT_ADMIN, PORT_DATA, PORT_METRICS, PORT_PEER, PORT_REDIS, with_label},
};

use super::metadata::{matching, metadata};
use crate::cluster::validate::Validated;

/// The label that Kubernetes gives every namespace.
const LABEL_NAMESPACE: &str = "kubernetes.io/metadata.name";
/// OpenShift's DNS pods listen on 5353.
const DNS_PORTS: [u16; 2] = [53, 5353];

pub(super) fn build(validated: &Validated) -> Option<NetworkPolicy> {
    let names = &validated.names;
    let policy = &validated.spec.network_policy;
    if !policy.enabled {
        return None;
    }
    let mut client_ports = vec![PORT_DATA];
    client_ports.extend(validated.spec.redis.enabled.then_some(PORT_REDIS));
    // A member forwards requests to other shards, and Redis connections also to its own leader.
    let member_ports = [&[PORT_PEER, PORT_ADMIN], client_ports.as_slice()].concat();
    let members = vec![pods(matching(names.selector()))];
    let operator = operator(&validated.operator_namespace);
    let kvbackup = names.admin_client_selectors().map(|selector| pods(matching(selector)));
    let scrapers = if policy.metrics_from.is_empty() {
        vec![pods(LabelSelector::default())]
    } else {
        policy.metrics_from.clone()
    };
    let ingress = |from, numbers: &[u16]| NetworkPolicyIngressRule {
        from,
        ports: Some(ports("TCP", numbers)),
    };
    let egress = [
        NetworkPolicyEgressRule {
            to: Some(members.clone()),
            ports: Some(ports("TCP", &member_ports)),
        },
        dns(),
    ];
    let collector = validated
        .spec
        .otlp
        .as_ref()
        .and_then(Otlp::port)
        .map(|port| NetworkPolicyEgressRule {
            to: Some(policy.otlp_to.clone()).filter(|peers| !peers.is_empty()),
            ports: Some(ports("TCP", &[port])),
        });
    Some(NetworkPolicy {
        metadata: metadata(validated, names.network_policy(), names.labels()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(matching(names.selector())),
            policy_types: Some(vec!["Ingress".to_owned(), "Egress".to_owned()]),
            ingress: Some(vec![
                ingress(clients(&validated.spec), &client_ports),
                ingress(Some(scrapers), &[PORT_METRICS]),
                ingress(Some(members), &member_ports),
                ingress(Some(vec![operator]), &[PORT_ADMIN]),
                ingress(Some(kvbackup.into()), &[PORT_ADMIN]),
            ]),
            egress: Some(egress.into_iter().chain(collector).collect()),
        }),
    })
}

/// Returns the peers that may reach the data and Redis ports. `None` allows any address.
fn clients(spec: &KvClusterSpec) -> Option<Vec<NetworkPolicyPeer>> {
    if !spec.network_policy.data_from.is_empty() {
        return Some(spec.network_policy.data_from.clone());
    }
    if spec.service.type_ != ServiceType::ClusterIP {
        return None;
    }
    let allowed = &spec.tenancy.allowed_namespaces;
    let others = match allowed.from {
        FromNamespaces::Same => None,
        FromNamespaces::All => Some(LabelSelector::default()),
        FromNamespaces::Selector => allowed.selector.clone(),
    };
    let others = others.map(|selector| NetworkPolicyPeer {
        namespace_selector: Some(selector),
        ..NetworkPolicyPeer::default()
    });
    Some([pods(LabelSelector::default())].into_iter().chain(others).collect())
}

/// Selects the operator's pods.
pub fn operator(namespace: &str) -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        namespace_selector: Some(matching(with_label(Labels::new(), LABEL_NAMESPACE, namespace))),
        ..pods(matching(with_label(Labels::new(), LABEL_APPLICATION, MANAGER)))
    }
}

/// Allows any address: the resolver may be a pod in any namespace, or a node-local cache.
pub fn dns() -> NetworkPolicyEgressRule {
    NetworkPolicyEgressRule {
        to: None,
        ports: Some([ports("UDP", &DNS_PORTS), ports("TCP", &DNS_PORTS)].concat()),
    }
}

/// Selects pods in the cluster's namespace.
pub fn pods(selector: LabelSelector) -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        pod_selector: Some(selector),
        ..NetworkPolicyPeer::default()
    }
}

/// Uses port numbers, because not every network plugin resolves named ports.
pub fn ports(protocol: &str, numbers: &[u16]) -> Vec<NetworkPolicyPort> {
    let port = |number: &u16| NetworkPolicyPort {
        port: Some(IntOrString::Int(i32::from(*number))),
        protocol: Some(protocol.to_owned()),
        end_port: None,
    };
    numbers.iter().map(port).collect()
}
