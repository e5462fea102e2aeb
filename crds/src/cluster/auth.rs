//! `spec.auth` and `status.auth`: the issuers whose tokens members accept, and the overlap of signing keys.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    duration::Duration,
    rules::{self, Rules},
};

/// The name of the issuer of ServiceAccount tokens. Every cluster has it, and `auth.issuers` may not use it.
pub const KUBERNETES_ISSUER: &str = "kubernetes";

/// The OIDC issuers that grants may refer to, and the overlap of signing keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// Up to 8 OIDC issuers. Default: none. ServiceAccount tokens need no entry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), extend(
        "x-kubernetes-list-type" = "map",
        "x-kubernetes-list-map-keys" = ["name"],
        "x-kubernetes-validations" = rules::rule(
            "self.all(one, self.exists_one(other, other.url == one.url && other.audience == one.audience && \
             has(other.audienceClaim) == has(one.audienceClaim)))",
            "auth.issuers must differ in url or audience, because a token's iss and aud select its issuer: remove the duplicate",
        ),
    ))]
    pub issuers: Vec<OidcIssuer>,

    /// The time for which the old signing key stays valid after all Tenants' Secrets are signed with the new one, from 0s to 8760h.
    /// Default 24h.
    ///
    /// Use 0s after a leak: the rotation then also stops waiting for Tenants whose Secrets cannot be written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Duration", length(min = 2), extend("x-kubernetes-validations" = rules::duration("auth.keyOverlap", "0s", "8760h")))]
    pub key_overlap: Option<Duration>,
}

/// An OpenID Connect provider whose tokens members accept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::at_field("caBundle", rules::rule(
    "!has(self.caBundle) || !has(self.jwks)",
    "auth.issuers[].caBundle has no effect with jwks, because nothing is fetched: remove one of them",
))))]
pub struct OidcIssuer {
    /// The name that a grant gives in `oidc.issuer`. Required.
    #[schemars(length(max = 63), extend("x-kubernetes-validations" = name_rules()))]
    pub name: String,

    /// The issuer's https URL, exactly as in the `iss` claim of its tokens. Required.
    ///
    /// Unless `jwks` is set, the operator fetches the keys from there, and the host must be in the chart's `oidc.allowedHosts`.
    #[schemars(length(max = 512), extend("x-kubernetes-validations" = rules::rule(
        r"self.matches(r'^https://([-.\w]+|\[[:.0-9a-fA-F]+\])(:[1-9]\d{0,4})?(/[-.\w/~%:@+=]*)?$')",
        "auth.issuers[].url must be an https URL without a user, query or spaces, equal to the tokens' iss: https://id.example.org",
    )))]
    pub url: String,

    /// The value that a token's `aud` claim must contain, usually the client id. Required.
    #[schemars(length(max = 256), extend("x-kubernetes-validations" = rules::rule(
        "self != '' && self == self.trim()",
        "auth.issuers[].audience must be the tokens' aud, without surrounding spaces: kvfleet",
    )))]
    pub audience: String,

    /// The claim that holds the audience, such as `client_id` in Cognito's access tokens. Default `aud`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub audience_claim: Option<String>,

    /// The CA certificates that verify the issuer's server, as PEM. Default: the public CAs that are built into the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 32768))]
    pub ca_bundle: Option<String>,

    /// The issuer's public keys, as the JSON text of a JWK set. Default: the operator fetches them every minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 32768))]
    pub jwks: Option<String>,
}

fn name_rules() -> Rules {
    [
        rules::rule(
            "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
            "auth.issuers[].name must consist of lower-case letters, digits and `-`, and begin and end with a letter or digit",
        ),
        rules::rule(
            &format!("self != '{KUBERNETES_ISSUER}'"),
            "auth.issuers[].name may not be kubernetes, which is the built-in issuer of ServiceAccount tokens: choose another name",
        ),
    ]
    .concat()
}

/// The issuers whose tokens members accept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AuthStatus {
    /// The issuer `kubernetes`, followed by those of `auth.issuers`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub issuers: Vec<IssuerStatus>,
}

/// The keys of one issuer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct IssuerStatus {
    /// The issuer's name.
    pub name: String,

    /// The required `iss` of a token. Absent while that of Kubernetes is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,

    /// The required `aud` of a token.
    pub audience: String,

    /// The number of keys that are published to the members. At 0, the issuer's tokens are rejected.
    pub keys: u32,

    /// The reason why the keys cannot be updated. The last good keys stay in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
