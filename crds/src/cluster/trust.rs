//! `status.trust`: the certificates of the peer and admin ports, and the token signing key.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The certificates of the peer and admin ports, and the token signing key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TrustStatus {
    /// The expiry of the certificate authority. It is replaced after two thirds of its lifetime.
    pub authority_expires_at: Time,

    /// The earliest expiry of the members' and the operator's certificates. They are renewed after a third of their lifetime.
    pub certificates_expire_at: Time,

    /// The step that a CA rotation is waiting for. Absent if none is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,

    /// The key that signs the tokens in Tenants' Secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "SigningKeyStatus")]
    pub signing_key: Option<SigningKeyStatus>,
}

/// The key that signs the tokens in Tenants' Secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SigningKeyStatus {
    /// The key id, as in the `kid` of a token's header.
    pub id: String,

    /// The step that a rotation of the key is waiting for. Absent if none is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,

    /// The end of `auth.keyOverlap`, when the previous key is dropped. Set only during the overlap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_valid_until: Option<Time>,
}
