//! Why a connection cannot be made safe, and TLS for plain HTTP.

use std::sync::Arc;

use kvfleet_identity::MaterialError;
use rustls::{ClientConfig, RootCertStore, crypto::ring};

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The certificates and the key do not make a usable set.
    #[error(transparent)]
    Material(#[from] MaterialError),
}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> Self {
        TlsError::Material(error.into())
    }
}

/// TLS without any certificate to believe in: every `https` URL is refused. For an HTTP client of one's own that speaks plain HTTP: it wants
/// a cryptography provider all the same.
///
/// # Errors
/// When the provider cannot be used.
pub fn without_trust() -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
    Ok(builder
        .with_safe_default_protocol_versions()
        .map_err(MaterialError::from)?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth())
}
