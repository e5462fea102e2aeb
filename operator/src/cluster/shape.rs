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
const FORMER_GRACE: i64 = 75;
/// About what an idle member uses. A pod without requests is the first that a node evicts.
const REQUESTS: [(&str, &str); 2] = [("cpu", "20m"), ("memory", "64Mi")];

/// Names what shapes a pod: only when it differs is a pod outdated, and restarted. The rendered template does not count, which another version of
/// the operator may render differently, nor does a default, which another version may add.
pub fn spec_hash(spec: &KvClusterSpec, image: &str) -> String {
    let mut shape = shape(spec);
    leave_out(&mut shape, &DEFAULTS);
    hash::short(json!([image, shape]).to_string().as_bytes())
}

/// The shape of a spec that says nothing about pods.
static DEFAULTS: LazyLock<Value> = LazyLock::new(|| {
    let least = json!({"storage": {"size": "1Gi"}});
    shape(&serde_json::from_value(least).expect("nothing else is required"))
});

/// Takes out what is as in `defaults`.
fn leave_out(value: &mut Value, defaults: &Value) {
    let (Value::Object(members), Value::Object(defaults)) = (value, defaults) else {
        return;
    };
    members.retain(|name, member| {
        let default = defaults.get(name);
        if let Some(default) = default {
            leave_out(member, default);
        }
        let is_empty = member.as_object().is_some_and(serde_json::Map::is_empty);
        !(is_empty || member.is_null() || Some(&*member) == default)
    });
}

fn shape(spec: &KvClusterSpec) -> Value {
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
        "terminationGracePeriodSeconds": Some(spec.termination_grace_period_seconds).filter(|seconds| *seconds != FORMER_GRACE),
        "replication": spec.replication,
        "logFormat": spec.logging.format,
        "otlp": spec.otlp,
    })
}

/// Data in memory counts to the pod's. A pod that asked for nothing would be put where there is no room for it, and would be the first that a
/// node short of memory ends.
pub fn resources(spec: &KvClusterSpec) -> Resources {
    let mut resources = spec.resources.clone();
    let is_stated = [&resources.requests, &resources.limits]
        .iter()
        .any(|amounts| amounts.contains_key("memory"));
    if spec.storage.is_in_memory() && !is_stated {
        let bytes = spec
            .storage
            .size
            .bytes()
            .unwrap_or_default()
            .saturating_add(PROCESS_MEMORY_MIB << 20);
        resources.requests.insert("memory".to_owned(), Quantity(bytes.to_string()));
    }
    // Beside a limit Kubernetes makes the request equal to it.
    for (name, amount) in REQUESTS.into_iter().filter(|(name, _)| !resources.limits.contains_key(*name)) {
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
    fn what_is_as_by_default_does_not_count() {
        let defaults = json!({"a": 1, "deep": {"b": 2, "new": 3}, "list": []});
        let mut value = json!({"a": 1, "deep": {"b": 5, "new": 3}, "list": [], "none": null});
        leave_out(&mut value, &defaults);
        assert_eq!(value, json!({"deep": {"b": 5}}));
        let mut plain = defaults.clone();
        leave_out(&mut plain, &defaults);
        assert_eq!(plain, json!({}));
    }
}
