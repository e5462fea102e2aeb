//! Short content hashes for object names, annotations and cache keys.

use kvfleet_crds::cluster::{TlsMode, TlsStatus};
use ring::digest::{SHA256, digest};

/// Returns the first 64 bits of the SHA-256 digest as 16 hexadecimal digits. Too short to protect against forgery.
pub fn short(bytes: &[u8]) -> String {
    digest(&SHA256, bytes)
        .as_ref()
        .iter()
        .take(8)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Hashes the parts of a KvCluster's `status.tls` that go into Tenants' Secrets. Returns `None` without TLS.
pub fn of_tls(tls: Option<&TlsStatus>) -> Option<String> {
    let tls = tls.filter(|tls| tls.mode != TlsMode::Off)?;
    Some(short(
        serde_json::json!([tls.mode, tls.endpoint, tls.ca_bundle]).to_string().as_bytes(),
    ))
}
