//! The TLS error type, and a TLS configuration for clients that use only plain HTTP.

use std::sync::Arc;

use kvfleet_identity::MaterialError;
use rustls::{ClientConfig, RootCertStore};

/// Error in setting up TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The certificates or the key are invalid, or do not match.
    #[error(transparent)]
    Material(#[from] MaterialError),
}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> Self {
        TlsError::Material(error.into())
    }
}

/// Returns a TLS configuration without trusted roots, which rejects every `https` URL. Use it for a custom HTTP client that only uses plain
/// HTTP but still requires a cryptography provider.
///
/// # Errors
/// Fails if the provider cannot be used.
pub fn without_trust() -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(Arc::new(kvfleet_identity::crypto_provider()));
    Ok(builder
        .with_safe_default_protocol_versions()
        .map_err(MaterialError::from)?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth())
}
