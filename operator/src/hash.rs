//! Short content hashes for object names, annotations and cache keys.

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
