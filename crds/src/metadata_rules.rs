//! The rules for labels and annotations that users give to the objects of the operator.

use crate::rules::{self, Rules};

pub(crate) fn label_value() -> serde_json::Value {
    serde_json::json!({ "type": "string", "maxLength": 63 })
}

pub(crate) fn label_rules(field: &str) -> Rules {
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

/// One malformed key would make the API server reject every object that gets it.
pub(crate) fn key_rules(field: &str) -> Rules {
    rules::rule(
        "self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))",
        &format!("{field} has a malformed key: write at most 63 letters, digits, `-`, `_` and `.`, optionally after a domain and `/`"),
    )
}
