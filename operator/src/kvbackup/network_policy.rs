//! Builds and applies the NetworkPolicy of a workload's pods.

use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicySpec};
use kube::{Api, api::DeleteParams};
use kvfleet_api::backup::STATUS_PORT;
use kvfleet_crds::names::PORT_ADMIN;

use super::workload::Workload;
use crate::{
    cluster::objects::{
        metadata::matching,
        network_policy::{dns, operator, pods, ports},
    },
    error::{Error, ignore_not_found},
    runtime::{apply, context::Context},
};

/// Returns `None` if the cluster has disabled its own NetworkPolicy and `pod.egress` is not set.
pub fn build(workload: &Workload) -> Option<NetworkPolicy> {
    if !workload.cluster.spec.network_policy.enabled && workload.settings.egress.is_none() {
        return None;
    }
    let members = workload.certificate_secret.as_ref().map(|_| NetworkPolicyEgressRule {
        to: Some(vec![pods(matching(workload.cluster_names().selector()))]),
        ports: Some(ports("TCP", &[PORT_ADMIN])),
    });
    let anywhere = || vec![NetworkPolicyEgressRule::default()];
    let mut others = workload.settings.egress.clone().unwrap_or_else(anywhere);
    // The API server's default would otherwise look like a manual edit.
    for port in others.iter_mut().flat_map(|rule| rule.ports.iter_mut().flatten()) {
        port.protocol.get_or_insert_with(|| "TCP".to_owned());
    }
    Some(NetworkPolicy {
        metadata: workload.metadata(workload.policy_name()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(matching(workload.selector())),
            policy_types: Some(vec!["Ingress".to_owned(), "Egress".to_owned()]),
            ingress: Some(vec![NetworkPolicyIngressRule {
                from: Some(vec![operator(&workload.config.namespace)]),
                ports: Some(ports("TCP", &[STATUS_PORT])),
            }]),
            egress: Some(members.into_iter().chain([dns()]).chain(others).collect()),
        }),
    })
}

/// Applies the NetworkPolicy, or deletes it if it is no longer wanted.
pub async fn apply(context: &Context, workload: &Workload<'_>) -> Result<(), Error> {
    if let Some(policy) = build(workload) {
        return apply::apply(context, policy).await;
    }
    let namespace = workload.namespace();
    let name = workload.policy_name();
    let caches = context.caches.workloads(&namespace);
    if caches.is_none_or(|caches| caches.network_policies.get(&(namespace.clone(), name.clone())).is_none()) {
        return Ok(());
    }
    let api = Api::<NetworkPolicy>::namespaced(context.client.clone(), &namespace);
    let deleted = ignore_not_found(api.delete(&name, &DeleteParams::default()).await);
    deleted.map_err(Error::kubernetes(format!("delete NetworkPolicy {namespace}/{name}")))?;
    Ok(())
}
