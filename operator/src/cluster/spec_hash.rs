//! The hash of the spec fields that affect a pod.

use std::sync::LazyLock;

use kvfleet_crds::KvClusterSpec;
use serde_json::{Value, json};

use crate::hash;

/// The default of earlier releases, which the API server has stored in their KvClusters. It still counts as a default.
const LEGACY_GRACE_SECONDS: i64 = 75;

/// Hashes the image and the pod fields. A pod with another hash is outdated, and is restarted. The rendered template and default values are
/// excluded, because another operator release may render differently or add defaults.
pub fn spec_hash(spec: &KvClusterSpec, image: &str) -> String {
    let mut fields = pod_fields(spec);
    remove_defaults(&mut fields, &DEFAULTS);
    hash::short(json!([image, fields]).to_string().as_bytes())
}

/// The pod fields of a minimal spec.
static DEFAULTS: LazyLock<Value> = LazyLock::new(|| {
    let minimal = json!({"storage": {"size": "1Gi"}});
    pod_fields(&serde_json::from_value(minimal).expect("nothing else is required"))
});

/// Removes the fields that are null, empty objects, or equal to those in `defaults`.
fn remove_defaults(value: &mut Value, defaults: &Value) {
    let Value::Object(fields) = value else { return };
    let Value::Object(defaults) = defaults else { return };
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
        "runtimeClassName": spec.runtime_class_name,
        "schedulerName": spec.scheduler_name,
        "podLabels": spec.pod_labels,
        "podAnnotations": spec.pod_annotations,
        "serviceAccountName": spec.service_account_name,
        "spread": spec.spread,
        // Wrapped in a list, because `{}` differs from the default here.
        "podSecurityContext": spec.pod_security_context.as_slice(),
        "containerSecurityContext": spec.container_security_context,
        "terminationGracePeriodSeconds": Some(spec.termination_grace_period_seconds).filter(|seconds| *seconds != LEGACY_GRACE_SECONDS),
        "replication": spec.replication,
        "logFormat": spec.logging.format,
        "otlp": spec.otlp,
        "redis": spec.redis.enabled.then_some(&spec.redis),
        "tenantMetrics": spec.monitoring.tenant_metrics,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new field with a default must not restart pods.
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
