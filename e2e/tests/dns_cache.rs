//! Members behind a caching DNS resolver. This is a separate test binary because it reconfigures CoreDNS for all namespaces.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use anyhow::Result;
use kvfleet_e2e::{
    kubectl,
    namespace::{Namespace, TIMEOUT},
    probe, wait,
};
use serde_json::json;

/// Caches addresses for an hour, so that a member that relied on DNS for its peer's new address would fail the test.
const CACHING_COREFILE: &str = ".:53 {
    errors
    health
    ready
    kubernetes cluster.local in-addr.arpa ip6.arpa
    cache {
        success 9984 3600 3600
        disable denial
    }
}
";

fn kube_system(arguments: &[&str]) -> Result<String> {
    kubectl::run(&[&["--namespace", "kube-system"], arguments].concat())
}

/// Runs `replicas` new CoreDNS pods with this configuration.
fn configure_dns(corefile: &str, replicas: &str) -> Result<()> {
    let patch = json!({"data": {"Corefile": corefile}}).to_string();
    kube_system(&["patch", "configmap", "coredns", "--type=merge", "--patch", &patch])?;
    kube_system(&["scale", "deployment/coredns", "--replicas", replicas])?;
    kube_system(&["delete", "pod", "--selector=k8s-app=kube-dns", "--timeout=120s"])?;
    kube_system(&["rollout", "status", "deployment/coredns", "--timeout=120s"]).map(drop)
}

fn replace_a_follower() -> Result<()> {
    let namespace = Namespace::new("dns-cache")?;
    let (probe, acme) = probe::deploy(&namespace, "cached", 3, "")?;
    let primary = namespace.primary("cached")?;
    let follower = namespace.voters("cached")?.into_keys().find(|pod| *pod != primary).unwrap();
    let old_address = namespace.pod_field(&follower, ".status.podIP")?;
    namespace.kubectl(&["delete", "pod", &follower])?;
    wait::until_true("the pod has another address", TIMEOUT, || {
        let address = namespace.pod_field(&follower, ".status.podIP").unwrap_or_default();
        Ok(!address.is_empty() && address != old_address)
    })?;
    // A member is ready only while the leader reaches it.
    namespace.await_condition(&format!("pod/{follower}"), "Ready", "True")?;
    assert_eq!(probe.key(&acme.at_pod(&namespace, &follower)?, "GET", "absent", &[])?.status, 404);
    Ok(())
}

#[test]
fn a_replaced_pod_rejoins_while_its_old_address_is_cached() -> Result<()> {
    let corefile = kube_system(&["get", "configmap", "coredns", "--output=jsonpath={.data.Corefile}"])?;
    let replicas = kube_system(&["get", "deployment", "coredns", "--output=jsonpath={.spec.replicas}"])?;
    // A single pod, so that all lookups share one cache.
    let outcome = std::panic::catch_unwind(|| configure_dns(CACHING_COREFILE, "1").and_then(|()| replace_a_follower()));
    configure_dns(&corefile, &replicas)?;
    outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
