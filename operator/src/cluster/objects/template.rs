//! Records the pod-related fields of a [`Validated`] spec for status, and restores them when a rollout falls back.
//!
//! The rendered template is not recorded, so that an edit of status cannot add anything to a pod that a spec could not.

use std::sync::LazyLock;

use kvfleet_crds::{KvClusterSpec, cluster::Template};
use serde_json::{Map, Value, json};

use crate::cluster::spec_hash::spec_hash;
use crate::cluster::validate::Validated;

/// The spec fields that a failed rollout does not revert. A new field is recorded unless it is listed here.
const NON_POD_FIELDS: [&str; 15] = [
    "auth",
    "deletionProtection",
    "expiry",
    "inheritedMetadata",
    "limits",
    "maintenance",
    "monitoring",
    "networkPolicy",
    "rebuild",
    "replicas",
    "service",
    "shards",
    "storage",
    "tenancy",
    "tls",
];

/// The only field of `monitoring` that affects pods. It is recorded under this name.
const TENANT_METRICS: &str = "tenantMetrics";

static DEFAULTS: LazyLock<Map<String, Value>> =
    LazyLock::new(|| fields(&serde_json::from_value(json!({"storage": {"size": "1Gi"}})).expect("nothing else is required")));

fn fields(spec: &KvClusterSpec) -> Map<String, Value> {
    match json!(spec) {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

pub fn record(validated: &Validated) -> Template {
    let mut fields = fields(&validated.spec);
    fields.retain(|name, value| !NON_POD_FIELDS.contains(&name.as_str()) && DEFAULTS.get(name) != Some(value));
    if validated.spec.monitoring.tenant_metrics > 0 {
        fields.insert(TENANT_METRICS.to_owned(), validated.spec.monitoring.tenant_metrics.into());
    }
    Template {
        hash: spec_hash(&validated.spec, &validated.image),
        image: validated.image.clone(),
        pull_policy: validated.image_pull_policy.clone(),
        fields: Value::Object(fields).to_string(),
    }
}

/// Returns `validated` with the recorded pod fields, or `None` if they do not produce the recorded hash.
pub fn restore(validated: &Validated, template: &Template) -> Option<Validated> {
    let mut restored: Map<String, Value> = serde_json::from_str(&template.fields).ok()?;
    let tenant_metrics = restored.remove(TENANT_METRICS).map_or(Ok(0), serde_json::from_value).ok()?;
    restored.extend(
        fields(&validated.spec)
            .into_iter()
            .filter(|(name, _)| NON_POD_FIELDS.contains(&name.as_str())),
    );
    let mut spec: KvClusterSpec = serde_json::from_value(Value::Object(restored)).ok()?;
    spec.monitoring.tenant_metrics = tenant_metrics;
    let restored = Validated {
        spec,
        image: template.image.clone(),
        image_pull_policy: template.pull_policy.clone(),
        ..validated.clone()
    };
    (spec_hash(&restored.spec, &restored.image) == template.hash).then_some(restored)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{
        fixtures::{config, observed},
        validate::validate,
    };

    #[test]
    fn only_pod_fields_are_restored() {
        let validated_with = |fields: &str| validate(&observed(&format!("{{storage: {{size: 1Gi}}, {fields}}}")), &config()).unwrap();
        let pods = "nodeSelector: {disk: ssd}, replication: {maxBatch: 7}, redis: {enabled: true, scripts: false}";
        let mut good = record(&validated_with(pods));
        let edited = validated_with("replicas: 5, image: {tag: nope}, priorityClassName: nope");
        let restored = restore(&edited, &good).unwrap();
        assert_eq!(restored.spec, validated_with(&format!("replicas: 5, {pods}")).spec);
        assert_eq!(restored.image, "example.org/kvnode:1.0.0");
        assert_eq!(record(&validated_with("replicas: 5")).fields, "{}");
        good.fields = "{}".to_owned();
        assert!(restore(&edited, &good).is_none());

        for (before, after) in [(0, 5), (5, 0)] {
            let good = record(&validated_with(&format!("monitoring: {{tenantMetrics: {before}}}")));
            let edited = validated_with(&format!("monitoring: {{tenantMetrics: {after}, podMonitor: true}}"));
            let monitoring = restore(&edited, &good).unwrap().spec.monitoring;
            assert_eq!((monitoring.tenant_metrics, monitoring.pod_monitor), (before, true));
        }
    }
}
