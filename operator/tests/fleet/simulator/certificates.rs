//! Reads the TLS files that a member mounts from the data of their Secret.

use k8s_openapi::ByteString;
use kvfleet_identity::{Certificate, MaterialError, TlsMaterial};
use serde_json::Value;

/// Returns the decoded file, or an empty string if it is missing.
pub fn file(data: &Value, key: &str) -> String {
    let bytes: ByteString = serde_json::from_value(data[key].clone()).unwrap_or_default();
    String::from_utf8(bytes.0).unwrap_or_default()
}

pub fn material(data: &Value) -> Result<TlsMaterial, MaterialError> {
    let [bundle, certificate, key] = ["ca.crt", "tls.crt", "tls.key"].map(|key| file(data, key).into_bytes());
    TlsMaterial::from_pem(&bundle, &certificate, &key)
}

pub fn certificate(data: &Value) -> Option<Certificate> {
    Certificate::all_in(&file(data, "tls.crt")).next()
}

pub fn trusts(own: &Value, other: &Value) -> bool {
    certificate(other).is_some_and(|other| Certificate::all_in(&file(own, "ca.crt")).any(|ca| other.is_signed_by(&ca)))
}
