//! The fields of a spec that shape a pod, and their hash.

use std::sync::LazyLock;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kvfleet_crds::{
    KvClusterSpec,
    cluster::{PROCESS_MEMORY_MIB, Resources},
};
use serde_json::{Value, json};

use crate::hash;

/// An earlier default, which the API server has written into the KvClusters of that time. It counts as a default still.
const LEGACY_GRACE_SECONDS: i64 = 75;
/// About what an idle member uses. A pod without requests is the first that a node evicts.
const DEFAULT_REQUESTS: [(&str, &str); 2] = [("cpu", "20m"), ("memory", "64Mi")];

/// Names what shapes a pod: only when it differs is a pod outdated, and restarted. The rendered template does not count, which another version of
/// the operator may render differently, nor does a default, which another version may add.
pub fn spec_hash(spec: &KvClusterSpec, image: &str) -> String {
    let mut fields = pod_fields(spec);
    remove_defaults(&mut fields, &DEFAULTS);
    hash::short(json!([image, fields]).to_string().as_bytes())
}

/// The shape of a spec that says nothing about pods.
static DEFAULTS: LazyLock<Value> = LazyLock::new(|| {
    let minimal = json!({"storage": {"size": "1Gi"}});
    pod_fields(&serde_json::from_value(minimal).expect("nothing else is required"))
});

/// Takes out what is as in `defaults`.
fn remove_defaults(value: &mut Value, defaults: &Value) {
    let (Value::Object(fields), Value::Object(defaults)) = (value, defaults) else {
        return;
    };
    fields.retain(|name, field| {
        let default = defaults.get(name);
        if let Some(default) = default {
            remove_defaults(field, default);
        }
        let is_empty = field.as_object().is_some_and(serde_json::Map::is_empty);
        !(is_empty || field.is_null() || Some(&*field) == default)
    });
}

fn pod_fields(spec: &KvClusterSpec) -> Value {
    json!({
        "pullSecrets": spec.image.pull_secrets,
        "resources": spec.resources,
        "affinity": spec.affinity,
        "nodeSelector": spec.node_selector,
        "tolerations": spec.tolerations,
        "topologySpreadConstraints": spec.topology_spread_constraints,
        "priorityClassName": spec.priority_class_name,
        "podLabels": spec.pod_labels,
        "podAnnotations": spec.pod_annotations,
        "serviceAccountName": spec.service_account_name,
        "spread": spec.spread,
        // In a list, because `{}` is not the default here.
        "podSecurityContext": spec.pod_security_context.as_slice(),
        "containerSecurityContext": spec.container_security_context,
        "terminationGracePeriodSeconds": Some(spec.termination_grace_period_seconds).filter(|seconds| *seconds != LEGACY_GRACE_SECONDS),
        "replication": spec.replication,
        "logFormat": spec.logging.format,
        "otlp": spec.otlp,
    })
}

/// Data in memory counts to the pod's. A pod that asked for nothing would be put where there is no room for it, and would be the first that a
/// node short of memory ends.
pub fn resources(spec: &KvClusterSpec) -> Resources {
    let mut resources = spec.resources.clone();
    let is_set = [&resources.requests, &resources.limits]
        .iter()
        .any(|amounts| amounts.contains_key("memory"));
    if spec.storage.is_in_memory() && !is_set {
        let bytes = spec
            .storage
            .size
            .bytes()
            .unwrap_or_default()
            .saturating_add(PROCESS_MEMORY_MIB << 20);
        resources.requests.insert("memory".to_owned(), Quantity(bytes.to_string()));
    }
    // Beside a limit Kubernetes makes the request equal to it.
    for (name, amount) in DEFAULT_REQUESTS.into_iter().filter(|(name, _)| !resources.limits.contains_key(*name)) {
        resources
            .requests
            .entry(name.to_owned())
            .or_insert_with(|| Quantity(amount.to_owned()));
    }
    resources
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A later release adds a field with a default: no pod is restarted because of it.
    #[test]
    fn default_values_are_not_hashed() {
        let defaults = json!({"a": 1, "deep": {"b": 2, "new": 3}, "list": []});
        let mut value = json!({"a": 1, "deep": {"b": 5, "new": 3}, "list": [], "none": null});
        remove_defaults(&mut value, &defaults);
        assert_eq!(value, json!({"deep": {"b": 5}}));
        let mut plain = defaults.clone();
        remove_defaults(&mut plain, &defaults);
        assert_eq!(plain, json!({}));
    }
}
