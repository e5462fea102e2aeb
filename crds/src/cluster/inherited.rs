//! `spec.inheritedMetadata`: user-defined labels and annotations for the objects that the operator creates.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    metadata_rules::{key_rules, label_rules, label_value},
    rules::{self, Rules},
};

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

fn annotation_rules() -> Rules {
    let unreserved = rules::rule(
        "self.all(key, !key.matches('^(kvfleet[.]dev|(pv|volume|volume[.]beta)[.]kubernetes[.]io)/'))",
        "inheritedMetadata.annotations may not set the annotations of kvfleet.dev/ or of Kubernetes' volumes: choose another prefix",
    );
    [key_rules("inheritedMetadata.annotations"), unreserved].concat()
}
