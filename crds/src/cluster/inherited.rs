//! Labels and annotations that users put on what the operator makes.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rules::{self, Rules};

/// Labels and annotations of every object of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct InheritedMetadata {
    /// Labels, such as a team or a cost center. `podLabels` and `service.labels` take precedence. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend(
        "maxProperties" = 32,
        "additionalProperties" = label_value(),
        "x-kubernetes-validations" = label_rules("inheritedMetadata.labels"),
    ))]
    pub labels: BTreeMap<String, String>,

    /// Annotations. `podAnnotations` and `service.annotations` take precedence. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "x-kubernetes-validations" = rules::rule(
        "self.all(key, !key.startsWith('kvfleet.dev/') && !key.startsWith('pv.kubernetes.io/') \
         && !key.startsWith('volume.kubernetes.io/') && !key.startsWith('volume.beta.kubernetes.io/'))",
        "inheritedMetadata.annotations may not set the annotations of kvfleet.dev/ or of Kubernetes' volumes: choose another prefix",
    )))]
    pub annotations: BTreeMap<String, String>,
}

pub(super) fn label_value() -> serde_json::Value {
    serde_json::json!({ "type": "string", "maxLength": 63, "pattern": "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$" })
}

pub(super) fn label_rules(field: &str) -> Rules {
    rules::rule(
        "self.all(key, !key.startsWith('kvfleet.dev/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance', \
         'app.kubernetes.io/managed-by', 'controller-revision-hash', 'statefulset.kubernetes.io/pod-name', 'apps.kubernetes.io/pod-index']))",
        &format!(
            "{field} may not set kvfleet.dev/ labels, those of a StatefulSet, or app.kubernetes.io/name, instance and managed-by: \
             objects are found by them, so choose other keys"
        ),
    )
}
