//! `spec.otlp`: the OpenTelemetry collector that members export to.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rules::{self, Rules};

/// The OpenTelemetry collector that members export to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::at_field("caSecretName", rules::rule(
    "self.endpoint.startsWith('https:') == has(self.caSecretName)",
    "otlp.caSecretName is required with an https endpoint, because the image has no CA bundle, and has no meaning with http",
))))]
pub struct Otlp {
    /// The base URL for OTLP over HTTP, with its port: `http://collector.monitoring:4318`. Required.
    #[schemars(length(max = 512), extend("x-kubernetes-validations" = endpoint_rules()))]
    pub endpoint: String,

    /// A Secret in the cluster's namespace whose key `ca.crt` holds the trusted CA certificates, as PEM. Required with https.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = secret_name_rules("otlp.caSecretName")))]
    pub ca_secret_name: Option<String>,

    /// A Secret in the cluster's namespace whose key `headers` holds headers to send, one `Name: value` per line. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = secret_name_rules("otlp.headersSecretName")))]
    pub headers_secret_name: Option<String>,
}

impl Otlp {
    /// Returns the port of `endpoint`, or `None` for an endpoint that the schema rejects.
    pub fn port(&self) -> Option<u16> {
        let authority = self.endpoint.split('/').nth(2)?;
        authority.rsplit_once(':')?.1.parse().ok()
    }
}

fn endpoint_rules() -> Rules {
    rules::rule(
        concat!(
            r"self.matches(r'^https?://([-.\w]+|\[[:.0-9a-fA-F]+\]):[1-9]\d{0,4}(/[-.\w/~%]*)?$') && isURL(self) ",
            "&& int(url(self).getPort()) <= 65535 && !self.matches('/v1/(traces|metrics)/*$')",
        ),
        "otlp.endpoint must be an http or https URL with a port, and without /v1/traces or /v1/metrics: http://collector.monitoring:4318",
    )
}

pub(super) fn secret_name_rules(field: &str) -> Rules {
    rules::object_name(field, "Secret")
}
