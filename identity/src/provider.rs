//! The cryptography behind every TLS connection.

use rustls::{NamedGroup, crypto::CryptoProvider};

/// Returns the rustls provider that all programs of kvfleet use. It has no post-quantum key exchange.
// Not `expect`: earlier versions of rustls 0.23 do not deprecate the function.
#[allow(deprecated, reason = "tokens and digests use ring, so aws-lc would be a second C library")]
pub fn crypto_provider() -> CryptoProvider {
    let mut provider = rustls::crypto::ring::default_provider();
    // A client offers a key for its first group. The default is P-384, which ring computes with slower generic code.
    provider.kx_groups.sort_by_key(|group| group.name() != NamedGroup::X25519);
    provider
}
