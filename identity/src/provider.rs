//! The cryptography behind every TLS connection.

use rustls::crypto::CryptoProvider;

/// Returns the rustls provider that all programs of kvfleet use. It has no post-quantum key exchange.
// Not `expect`: earlier versions of rustls 0.23 do not deprecate the function.
#[allow(deprecated, reason = "tokens and digests use ring, so aws-lc would be a second C library")]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
