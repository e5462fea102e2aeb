//! The fields and rules that several kinds of repository share.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rules::{self, Rules};

/// CA certificates in a ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CaBundle {
    /// The ConfigMap's name.
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("caBundle.configMap", "ConfigMap")))]
    pub config_map: String,

    /// The key that holds the certificates, as PEM. Default ca.crt.
    #[serde(default = "default_ca_key")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^[-.\w]+$')",
        "caBundle.key must be a key of the ConfigMap, such as ca.crt: letters, digits, `-`, `_` and `.`",
    )))]
    pub key: String,
}

/// An HTTP proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::rule(
    "has(self.url) != has(self.urlSecret)",
    "repository.proxy needs exactly one of url and urlSecret: set one, and remove the other",
)))]
pub struct Proxy {
    /// The URL of the proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^https?://[-.:\w\[\]]+/?$')",
        "repository.proxy.url must be an http or https URL, such as http://proxy.example.org:3128: put one with a password into urlSecret",
    )))]
    pub url: Option<String>,

    /// A Secret whose key `HTTPS_PROXY` holds the URL, with its user and password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = rules::object_name("repository.proxy.urlSecret", "Secret")))]
    pub url_secret: Option<String>,

    /// Hosts to reach directly, as in `NO_PROXY`, besides the members and the clouds' metadata services. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub no_proxy: Option<String>,
}

pub(super) fn url(scheme: &str, bucket: &str, path: Option<&str>) -> String {
    match trimmed(path) {
        Some(path) => format!("{scheme}://{bucket}/{path}"),
        None => format!("{scheme}://{bucket}"),
    }
}

pub(super) fn credential_rules(store: &str) -> Rules {
    rules::rule(
        "has(self.credentialsSecret) != (has(self.workloadIdentity) && self.workloadIdentity)",
        &format!("repository.{store} needs exactly one of credentialsSecret and `workloadIdentity: true`: set one, and remove the other"),
    )
}

pub(super) fn name_rules(store: &str, field: &str, scheme: &str) -> Rules {
    rules::rule(
        r"self.matches(r'^[a-zA-Z0-9][-.\w]*$')",
        &format!(
            "repository.{store}.{field} must be a {field}'s name alone, such as backups: leave out {scheme}://, and put a prefix into path"
        ),
    )
}

pub(super) fn trimmed(path: Option<&str>) -> Option<&str> {
    path.map(|path| path.trim_matches('/')).filter(|path| !path.is_empty())
}

fn default_ca_key() -> String {
    "ca.crt".to_owned()
}

pub(super) fn path_rules(field: &str) -> Rules {
    rules::rule(
        r"self.matches(r'^/?(\w[-.\w]*(/|$))*$')",
        &format!(
            "{field} must be names separated by `/`, such as kvfleet/prod: letters, digits, `_`, and after the first also `-` and `.`"
        ),
    )
}
