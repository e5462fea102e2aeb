//! The access settings of a member, which it reads from files next to its certificates, and its report of the files in use.

use serde::{Deserialize, Serialize};

use crate::tolerant;

/// Names of the optional files in a member's TLS directory. A member reloads them when they change.
pub mod file {
    /// The [`AccessSettings`](super::AccessSettings) as JSON.
    pub const SETTINGS: &str = "access.json";
    /// The certificate chain of the data port, in PEM.
    pub const DATA_CERTIFICATE: &str = "data.crt";
    /// The private key of that certificate, in PEM.
    pub const DATA_KEY: &str = "data.key";
    /// The Ed25519 key with which members sign the tokens that they issue, in PEM.
    pub const TOKEN_KEY: &str = "token.key";
}

/// The use of TLS by clients of the data port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TlsMode {
    /// Only plain HTTP.
    #[default]
    Off,
    /// Plain HTTP and TLS, on the same port.
    Optional,
    /// Only TLS. A plain request is rejected with `tls-required`.
    Required,
}

/// An issuer of ServiceAccount or OIDC tokens that members accept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct Issuer {
    /// The name by which grants refer to the issuer.
    pub name: String,
    /// The required value of `iss`.
    pub url: String,
    /// The required value of `aud`.
    pub audience: String,
    /// The claim that holds the audience, instead of `aud`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience_claim: Option<String>,
    /// The issuer's public keys as a JWK set (RFC 7517).
    pub jwks: serde_json::Value,
}

impl Issuer {
    /// Creates an issuer.
    pub fn new(name: impl Into<String>, url: impl Into<String>, audience: impl Into<String>, jwks: serde_json::Value) -> Self {
        Issuer {
            name: name.into(),
            url: url.into(),
            audience: audience.into(),
            audience_claim: None,
            jwks,
        }
    }
}

/// An earlier `iss` of ServiceAccount tokens. The current keys and audience apply to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct PreviousIssuer {
    /// The value of `iss`.
    pub url: String,
    /// The time from which its tokens are rejected, in Unix seconds.
    pub valid_until: u64,
}

impl PreviousIssuer {
    /// Accepts `url` until `valid_until`.
    pub fn new(url: impl Into<String>, valid_until: u64) -> Self {
        PreviousIssuer {
            url: url.into(),
            valid_until,
        }
    }
}

/// Body of `PUT /admin/access/keys`: keys that replace those of one issuer in `access.json`, until these change or five minutes have passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct IssuerKeySet {
    /// The issuer's name in `access.json`.
    pub name: String,
    /// The issuer's URL there.
    pub url: String,
    /// The public keys as a JWK set.
    pub jwks: serde_json::Value,
}

impl IssuerKeySet {
    /// Describes the keys of an issuer.
    pub fn new(name: impl Into<String>, url: impl Into<String>, jwks: serde_json::Value) -> Self {
        IssuerKeySet {
            name: name.into(),
            url: url.into(),
            jwks,
        }
    }
}

/// The content of `access.json`. Without the file, a member uses the default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[non_exhaustive]
pub struct AccessSettings {
    /// The use of TLS on the data port.
    pub tls: TlsMode,
    /// The number of shards, 1 to 16. A member searches them for a tenant if the credential names no shard.
    pub shards: u32,
    /// The issuer of ServiceAccount tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<Issuer>,
    /// The URLs that the issuer of ServiceAccount tokens had earlier.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub previous_kubernetes: Vec<PreviousIssuer>,
    /// The OIDC issuers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub issuers: Vec<Issuer>,
}

impl Default for AccessSettings {
    /// Returns plain HTTP, one shard and no issuers.
    fn default() -> Self {
        AccessSettings {
            tls: TlsMode::Off,
            shards: 1,
            kubernetes: None,
            previous_kubernetes: Vec::new(),
            issuers: Vec::new(),
        }
    }
}

/// Response of `GET /admin/access`: the access files that the responding member uses. It reads them again for this request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct AccessReport {
    /// The mode in effect.
    #[serde(deserialize_with = "tolerant::deserialize")]
    pub tls: TlsMode,
    /// The fingerprint of `access.json`, as in [`Trust`](crate::admin::Trust).
    pub settings: Option<String>,
    /// The fingerprint of `data.crt`.
    pub certificate: Option<String>,
    /// The key id of `token.key`.
    pub token_key: Option<String>,
    /// The key ids in `jwks.json`.
    pub signing_keys: Vec<String>,
    /// The reasons why changed files are not in use. Their last usable versions are.
    pub errors: Vec<String>,
}
