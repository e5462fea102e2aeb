//! `credentials.secretTemplate`: additions to the Secrets that a Tenant owns.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    metadata_rules::{key_rules, label_rules, label_value},
    rules::{self, Rules},
};

/// Additions to the Tenant's own Secret and to those of its grants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretTemplate {
    /// Adds the keys `host` and `port` for Redis clients and, beside a token, `username` and `password`. Default false.
    ///
    /// The Tenant is not Ready until the members serve the Redis port.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub redis_keys: bool,

    /// Labels of the Secrets. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend(
        "maxProperties" = 32,
        "additionalProperties" = label_value(),
        "x-kubernetes-validations" = label_rules("credentials.secretTemplate.labels"),
    ))]
    pub labels: BTreeMap<String, String>,

    /// Annotations of the Secrets. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32, "x-kubernetes-validations" = annotation_rules()))]
    pub annotations: BTreeMap<String, String>,
}

fn annotation_rules() -> Rules {
    let unreserved = rules::rule(
        "self.all(key, !key.startsWith('kvfleet.dev/'))",
        "credentials.secretTemplate.annotations may not set the annotations of kvfleet.dev/: choose another prefix",
    );
    [key_rules("credentials.secretTemplate.annotations"), unreserved].concat()
}
