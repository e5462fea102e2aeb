//! `status.certificates`: the expiry of each certificate that a cluster depends on.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The expiry of one certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CertificateStatus {
    /// The purpose of the certificate.
    pub usage: CertificateUsage,

    /// The name of the Secret that provides it or, for `Issuer`, of the issuer.
    pub source: String,

    /// The time from which the condition CertificateExpiring reports it.
    pub warn_at: Time,

    /// The end of its validity.
    pub expires_at: Time,
}

/// The purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum CertificateUsage {
    /// The certificate of the data port.
    DataPort,
    /// A CA in the data port's chain that expires before that certificate.
    DataPortAuthority,
    /// The CA of the peer and admin ports.
    Authority,
    /// The certificate of the members, the operator, backups or restores.
    Internal,
    /// The `caBundle` of an OIDC issuer.
    Issuer,
    /// The CA in `otlp.caSecretName`.
    Otlp,
}
