//! Keeps an edit such as `cpu: 1000m` to `cpu: 1` from restarting the members.
//!
//! The spec hash and the ConfigMap's name cover quantities and durations as they are written. Normalizing them would change the hash of
//! every running pod. Instead, the notation in use is kept for as long as the values are equal.

use kvfleet_crds::{
    KvClusterSpec,
    cluster::{PodDefaults, Replication, Resources},
};
use kvfleet_units::duration;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    observe::{Observed, pod_defaults},
    resources,
    shard::shard,
    spec_hash::spec_hash,
};
use crate::runtime::apply::quantity;

/// The hashed fields of a spec that hold quantities or durations.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Amounts {
    resources: Resources,
    replication: Replication,
}

/// Returns the value of the pod annotation that records this spec's notation, or `None` for the defaults.
pub fn record(spec: &KvClusterSpec) -> Option<String> {
    let amounts = Amounts {
        resources: spec.resources.clone(),
        replication: spec.replication.clone(),
    };
    (amounts != Amounts::default()).then(|| json!(amounts).to_string())
}

/// Returns the spec in the notation of the StatefulSet, a pod or the last good template, if equal values produce one of their hashes.
pub fn keep_in_use(observed: &Observed, image: &str) -> KvClusterSpec {
    let spec = &with_portable_units(observed.cluster.spec.clone());
    let set = observed
        .stateful_set
        .iter()
        .map(|set| (set.spec_hash.as_ref(), set.amounts.as_ref()));
    let pods = observed.members.iter().filter_map(|member| member.pod_info.as_ref());
    let last_good = shard(&observed.status).and_then(|shard| shard.rollout.as_ref()?.last_good.as_ref());
    let mut in_use = set
        .chain(pods.map(|pod| (pod.spec_hash.as_ref(), pod.amounts.as_ref())))
        .chain(last_good.map(|good| (Some(&good.hash), Some(&good.fields))));
    let defaults = pod_defaults::of(observed);
    let own_hash = spec_hash(spec, image);
    let matching = in_use.find_map(|(hash, amounts)| {
        if *hash? == own_hash {
            return Some(spec.clone());
        }
        let amounts: Amounts = serde_json::from_str(amounts.map_or("{}", String::as_str)).ok()?;
        let candidate = KvClusterSpec {
            resources: amounts.resources,
            replication: amounts.replication,
            ..spec.clone()
        };
        let has_same_values = are_equal(&values(&candidate, defaults), &values(spec, defaults));
        (has_same_values && spec_hash(&candidate, image) == *hash?).then_some(candidate)
    });
    matching.unwrap_or_else(|| spec.clone())
}

/// Rewrites the values that reach a pod or its ConfigMap, because members of earlier releases cannot parse fractions, days or weeks.
fn with_portable_units(mut spec: KvClusterSpec) -> KvClusterSpec {
    let replication = &mut spec.replication;
    replication.heartbeat_interval = replication.heartbeat_interval.portable();
    replication.election_timeout = replication.election_timeout.portable();
    replication.compress_above = replication.compress_above.portable();
    spec.storage.size = spec.storage.size.portable();
    // No pod has this field in another notation, so it can be normalized.
    spec.redis.page_above = spec.redis.page_above.map(|size| size.bytes().map_or(size, Into::into));
    spec
}

/// The amounts that a pod gets, including default requests and those that Kubernetes derives from limits.
fn values(spec: &KvClusterSpec, defaults: PodDefaults) -> Value {
    let mut resources = resources::with_defaults(spec, defaults);
    for (name, limit) in &resources.limits {
        resources.requests.entry(name.clone()).or_insert_with(|| limit.clone());
    }
    json!(Amounts {
        resources,
        replication: spec.replication.clone(),
    })
}

fn are_equal(one: &Value, other: &Value) -> bool {
    if let (Value::Object(one), Value::Object(other)) = (one, other) {
        return one.len() == other.len()
            && one
                .iter()
                .all(|(key, one)| other.get(key).is_some_and(|other| are_equal(one, other)));
    }
    let to_duration = |value: &Value| duration::parse(value.as_str()?).ok();
    one == other || quantity::are_equal(one, other) || to_duration(one).is_some_and(|one| Some(one) == to_duration(other))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use kvfleet_crds::cluster::{Formation, ShardStatus};

    use super::*;
    use crate::cluster::{
        fixtures::{config, observed},
        objects::{build, template},
        observe::{StatefulSetInfo, pods::pod_info},
        validate::validate,
    };

    /// Whether an edit leaves the objects unchanged, if the earlier spec is recorded only in the StatefulSet, a pod, or status.
    fn changes_nothing(before: &str, after: &str) -> [bool; 3] {
        let of = |fields: &str| observed(&format!("{{storage: {{size: 1Gi}}, {fields}}}"));
        let validated = validate(&of(before), &config()).unwrap();
        let objects = build(&validated);
        let mut edited = [(); 3].map(|()| of(after));
        edited[0].stateful_set = Some(StatefulSetInfo::of(&objects.stateful_set));
        let pod = Pod {
            metadata: objects.stateful_set.spec.clone().unwrap().template.metadata.unwrap(),
            ..Pod::default()
        };
        edited[1].members[2].pod_info = Some(pod_info(&pod, None));
        let mut status = ShardStatus::new(0, Formation::Pending);
        status.rollout.insert(Default::default()).last_good = Some(template::record(&validated));
        edited[2].status.shards = vec![status];
        edited.map(|edited| json!(build(&validate(&edited, &config()).unwrap())) == json!(objects))
    }

    #[test]
    fn equal_values_change_neither_template_nor_config_map() {
        for (one, other) in [
            ("resources: {requests: {cpu: 1000m}}", "resources: {requests: {cpu: '1'}}"),
            ("resources: {limits: {cpu: '0.5'}}", "resources: {limits: {cpu: 500000u}}"),
            ("resources: {limits: {memory: 1Gi}}", "resources: {limits: {memory: '1073741824'}}"),
            ("resources: {limits: {memory: 1.5Gi}}", "resources: {limits: {memory: 1536Mi}}"),
            (
                "resources: {limits: {ephemeral-storage: '1e9'}}",
                "resources: {limits: {ephemeral-storage: 1G}}",
            ),
            (
                "resources: {limits: {cpu: '2'}}",
                "resources: {limits: {cpu: '2'}, requests: {cpu: 2000m}}",
            ),
            ("", "resources: {requests: {cpu: 100m, memory: 512Mi}}"),
            ("", "replication: {compressAbove: 4096}"),
            (
                "redis: {enabled: true, pageAbove: 16Ki}",
                "redis: {enabled: true, pageAbove: 16384}",
            ),
            ("replication: {electionTimeout: 1m}", "replication: {electionTimeout: 60s}"),
            ("replication: {heartbeatInterval: 1s}", "replication: {heartbeatInterval: 1000ms}"),
        ] {
            assert_eq!(changes_nothing(one, other), [true; 3], "{one} to {other}");
            assert_eq!(changes_nothing(other, one), [true; 3], "{other} to {one}");
        }
    }

    #[test]
    fn other_values_are_rolled_out() {
        for (one, other) in [
            ("resources: {requests: {cpu: 1001m}}", "resources: {requests: {cpu: '1'}}"),
            ("resources: {limits: {memory: 1Gi}}", "resources: {limits: {memory: 1G}}"),
            ("resources: {limits: {cpu: '1'}}", "resources: {requests: {cpu: '1'}}"),
            (
                "resources: {limits: {cpu: '1'}}",
                "resources: {limits: {cpu: 1000m}}, priorityClassName: high",
            ),
            ("", "resources: {requests: {cpu: 20m, memory: 64Mi}}"),
            ("", "replication: {maxBatch: 7}"),
            ("redis: {enabled: true, pageAbove: 16Ki}", "redis: {enabled: true, pageAbove: 16k}"),
            ("replication: {electionTimeout: 1m}", "replication: {electionTimeout: 1s}"),
        ] {
            assert_eq!(changes_nothing(one, other), [false; 3], "{one} to {other}");
            assert_eq!(changes_nothing(other, one), [false; 3], "{other} to {one}");
        }
    }
}
