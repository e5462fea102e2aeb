//! The certificates of the peer and admin ports, as status shows them.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The certificates of the peer and admin ports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TrustStatus {
    /// When the certificate authority expires. It is replaced after two thirds of its life.
    pub authority_expires_at: Time,

    /// When the members' or the operator's certificate expires, whichever is first. They are renewed after a
    /// third of their life.
    pub certificates_expire_at: Time,

    /// What a rotation of the authority is waiting for. Absent while none runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,
}
