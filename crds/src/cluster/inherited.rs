//! `spec.inheritedMetadata`: user-defined labels and annotations for the objects that the operator creates.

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
    #[schemars(extend("maxProperties" = 32, "x-kubernetes-validations" = annotation_rules()))]
    pub annotations: BTreeMap<String, String>,
}

pub(super) fn label_value() -> serde_json::Value {
    serde_json::json!({ "type": "string", "maxLength": 63 })
}

pub(super) fn label_rules(field: &str) -> Rules {
    let unreserved = rules::rule(
        "self.all(key, !key.startsWith('kvfleet.dev/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance', \
         'app.kubernetes.io/managed-by', 'controller-revision-hash', 'statefulset.kubernetes.io/pod-name', 'apps.kubernetes.io/pod-index']))",
        &format!(
            "{field} may not set kvfleet.dev/ labels, StatefulSet labels, or app.kubernetes.io/name, instance and managed-by: selectors \
             depend on them, so choose other keys"
        ),
    );
    let values = rules::rule(
        "self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))",
        &format!("{field} has a malformed value: write letters, digits, `-`, `_` and `.`, beginning and ending with a letter or digit"),
    );
    [key_rules(field), values, unreserved].concat()
}

fn annotation_rules() -> Rules {
    let unreserved = rules::rule(
        "self.all(key, !key.matches('^(kvfleet[.]dev|(pv|volume|volume[.]beta)[.]kubernetes[.]io)/'))",
        "inheritedMetadata.annotations may not set the annotations of kvfleet.dev/ or of Kubernetes' volumes: choose another prefix",
    );
    [key_rules("inheritedMetadata.annotations"), unreserved].concat()
}

/// One malformed key would make the API server reject every object of the cluster.
fn key_rules(field: &str) -> Rules {
    rules::rule(
        "self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))",
        &format!("{field} has a malformed key: write at most 63 letters, digits, `-`, `_` and `.`, optionally after a domain and `/`"),
    )
}
