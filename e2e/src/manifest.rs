//! YAML manifests for the tests. An `extra` parameter holds additional lines of `spec`, indented by two spaces.

use std::{process::Command, time::Duration};

const SMALL_REQUESTS: &str = "  resources: {requests: {cpu: 30m}}\n";

/// A cluster of `replicas` members.
pub fn cluster(name: &str, replicas: u32) -> String {
    cluster_with(name, replicas, "")
}

/// Unless `extra` sets `resources`, the CPU request is small, so that the clusters of two tests fit on a node with two cores.
pub fn cluster_with(name: &str, replicas: u32, extra: &str) -> String {
    let resources = if extra.contains("resources:") { "" } else { SMALL_REQUESTS };
    format!(
        "apiVersion: kvfleet.dev/v1alpha1\nkind: KvCluster\nmetadata: {{name: {name}}}\nspec:\n  replicas: {replicas}\n  storage: {{size: 256Mi}}\n{resources}{extra}\n"
    )
}

/// A Tenant with a rate limit that tests do not reach.
pub fn tenant(name: &str, cluster: &str, extra: &str) -> String {
    format!(
        "apiVersion: kvfleet.dev/v1alpha1\nkind: Tenant\nmetadata: {{name: {name}}}\nspec:\n  clusterRef: {{name: {cluster}}}\n  rateLimit: {{requestsPerSecond: 1000000}}\n{extra}\n"
    )
}

/// A cluster of `replicas` members and its Tenant `acme`. `extra` applies to the Tenant.
pub fn store(name: &str, replicas: u32, extra: &str) -> String {
    format!("{}---\n{}", cluster(name, replicas), tenant("acme", name, extra))
}

/// A custom resource, as JSON.
pub fn resource(kind: &str, name: &str, spec: &serde_json::Value) -> String {
    serde_json::json!({ "apiVersion": "kvfleet.dev/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec }).to_string()
}

/// A Tenant of a cluster in another namespace.
pub fn remote_tenant(name: &str, namespace: &str, cluster: &str, extra: &str) -> String {
    tenant(name, &format!("{cluster}, namespace: {namespace}"), extra)
}

/// The current time in RFC 3339, for fields such as `maintenance.restartedAt`.
pub fn now() -> anyhow::Result<String> {
    time_after(Duration::ZERO)
}

/// The time after `delay`, in RFC 3339 with whole seconds.
pub fn time_after(delay: Duration) -> anyhow::Result<String> {
    let time = format!("--date={} seconds", delay.as_secs());
    let output = Command::new("date").args(["-u", &time, "+%Y-%m-%dT%H:%M:%SZ"]).output()?;
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
