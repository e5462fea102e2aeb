//! `spec.tls` and `status.tls`: TLS on the data port.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de::Error};
use serde_json::Value;

use super::otlp::secret_name_rules;
use crate::{
    duration::Duration,
    rules::{self, Rules},
};

/// TLS on the data port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Tls {
    /// Whether the data port serves plain HTTP (Off), both (Optional) or only TLS (Required). Default: the mode that the cluster
    /// already serves.
    ///
    /// A new cluster gets Optional, or Required if `service.type` is NodePort or LoadBalancer.
    #[serde(deserialize_with = "mode_or_false", skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "mode_schema")]
    pub mode: Option<TlsMode>,

    /// A Secret of type `kubernetes.io/tls` in the cluster's namespace, with the certificate to serve. Default: the operator issues one.
    ///
    /// The operator reads it every 60 seconds. The Tenants' Secrets get its `ca.crt`, or else the CA that its chain leads to.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("x-kubernetes-validations" = secret_name_rules("tls.secretName")))]
    pub secret_name: Option<String>,

    /// Up to 16 names by which clients reach the cluster, besides those of its Services. Default: none.
    ///
    /// The operator's certificate includes them. The one in `secretName` must cover the client Service or one of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 253)), extend("x-kubernetes-validations" = dns_name_rules()))]
    pub dns_names: Vec<String>,

    /// Time for which Tenants' Secrets hold a new CA before members serve its certificate, from 0s to 720h. Default 24h.
    ///
    /// Before members stop serving plain HTTP or TLS, clients get this time too, but at most 2 minutes.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("tls.caOverlap", "0s", "720h")))]
    pub ca_overlap: Duration,
}

impl Default for Tls {
    fn default() -> Self {
        Tls {
            mode: None,
            secret_name: None,
            dns_names: Vec::new(),
            ca_overlap: "24h".into(),
        }
    }
}

/// The use of TLS on the data port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum TlsMode {
    /// Only plain HTTP.
    #[default]
    Off,
    /// Plain HTTP and TLS, on the same port.
    Optional,
    /// Only TLS.
    Required,
}

/// TLS on the data port, as advertised to clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TlsStatus {
    /// The mode that Tenants' Secrets advertise. Every member serves a client that follows it.
    pub mode: TlsMode,

    /// The CA certificates that clients must trust, in PEM. Absent if `mode` is Off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_bundle: Option<String>,

    /// The https address of the data port, with a host name that the certificate covers. Absent if `mode` is Off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,

    /// The time since which the Secrets of all Tenants have had these values. Absent while they are being updated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertised_at: Option<Time>,

    /// The expiry of the certificate that members serve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Time>,

    /// The time at which members change to the certificate of a new CA. Set while the change waits only for `caOverlap`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overlap_ends_at: Option<Time>,

    /// The step that a change of the mode or the certificate is waiting for. Absent if none is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
}

/// kubectl and Helm send an unquoted `Off` as `false`, so the field accepts both and can have no type.
fn mode_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-preserve-unknown-fields": true, "enum": ["Off", "Optional", "Required", false] })
}

fn mode_or_false<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<TlsMode>, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::Bool(false) => Ok(Some(TlsMode::Off)),
        other => Option::deserialize(other).map_err(D::Error::custom),
    }
}

/// The default of a new cluster depends on its Service, but a running one keeps its mode. `mode` has no type, so CEL reaches it only
/// through `dyn`.
pub(super) fn exposure_rule() -> Rules {
    let rule = rules::transition(
        "self.spec.service.type == 'ClusterIP' || oldSelf.spec.service.type != 'ClusterIP' \
         || (has(self.spec.tls) && has(dyn(self.spec.tls).mode))",
        "service.type cannot expose an existing cluster while tls.mode is unset: first set tls.mode to Required, or to Optional or Off \
         to accept plain text from outside",
    );
    rules::at_field("spec.service.type", rule)
}

fn dns_name_rules() -> Rules {
    rules::rule(
        r"self.all(name, name.matches(r'^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'))",
        "tls.dnsNames must be host names in lower case, without a scheme or a port: kv.example.org, *.kv.example.org or 192.0.2.7",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unquoted_off_is_read_as_off() {
        let mode = |value: Value| serde_json::from_value::<Tls>(json!({ "mode": value })).ok()?.mode;
        assert_eq!(mode(json!(false)), Some(TlsMode::Off));
        assert_eq!(mode(json!("Required")), Some(TlsMode::Required));
        assert_eq!(mode(json!(true)), None);
    }
}
