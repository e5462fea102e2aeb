//! Verification of the data port's certificate against a CA that may rotate, or against the system's roots.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use kvfleet_sync::locked::Locked;
use rustls::{
    ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        Resumption, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{self, CryptoProvider},
    pki_types::{CertificateDer, ServerName, UnixTime},
};

use crate::tls::TlsError;

type Verifier = Arc<dyn ServerCertVerifier>;

/// The roots that a client trusts: the last valid CA bundle, or the system's roots without one.
pub(super) struct Trust {
    provider: Arc<CryptoProvider>,
    /// A CA bundle that is read for each new connection.
    file: Option<PathBuf>,
    /// Whether the system's roots apply while the file does not exist.
    is_optional: bool,
    /// The last valid bundle.
    verifier: Locked<Option<Verifier>>,
    /// `None` until the first connection needs the system's roots, which a scratch image lacks.
    system: Locked<Option<Verifier>>,
}

/// Whether the Secret of this `ca.crt` lacks it, and still has TLS. If TLS was turned off, requests that still use it need the last CA.
fn has_tls_without_ca(file: &Path) -> bool {
    let is_absent = |file: &Path| matches!(file.try_exists(), Ok(false));
    let is_plain = || fs::read(file.with_file_name("endpoint")).is_ok_and(|url| url.starts_with(b"http://"));
    is_absent(file) && !(is_absent(&file.with_file_name("tlsEndpoint")) && is_plain())
}

impl Trust {
    pub(super) fn new(file: Option<PathBuf>) -> Self {
        Trust {
            provider: Arc::new(kvfleet_identity::crypto_provider()),
            file,
            verifier: Locked::new(None),
            is_optional: false,
            system: Locked::new(None),
        }
    }

    pub(super) fn optional(file: PathBuf) -> Self {
        Trust {
            is_optional: true,
            ..Trust::new(Some(file))
        }
    }

    /// Trusts only the certificates in `pem`. Returns `None`, and changes nothing, if it has none or a damaged one.
    pub(super) fn replace(&self, pem: &[u8]) -> Option<Verifier> {
        let blocks = pem::parse_many(kvfleet_units::encoding::decode(pem).ok()?).ok()?;
        let mut roots = RootCertStore::empty();
        for block in blocks.iter().filter(|block| block.tag() == "CERTIFICATE") {
            roots.add(block.contents().into()).ok()?;
        }
        let builder = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&self.provider));
        let verifier: Verifier = builder.build().ok()?;
        *self.verifier.lock() = Some(Arc::clone(&verifier));
        Some(verifier)
    }

    pub(super) fn into_config(self) -> Result<ClientConfig, TlsError> {
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
            .with_no_client_auth();
        // A resumed session skips verification, so it would outlive the removal of its CA.
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn current(&self) -> Result<Verifier, rustls::Error> {
        // rustls verifies synchronously. The file is small, and is read once per connection.
        if let Some(verifier) = self.file.as_ref().and_then(|file| self.replace(&fs::read(file).ok()?)) {
            return Ok(verifier);
        }
        let is_removed = self.is_optional && self.file.as_deref().is_some_and(has_tls_without_ca);
        let mut bundle = self.verifier.lock();
        bundle.take_if(|_| is_removed);
        if let Some(verifier) = &*bundle {
            return Ok(Arc::clone(verifier));
        }
        let mut last = self.system.lock();
        let verifier = match &*last {
            Some(verifier) => verifier,
            None => last.insert(Arc::new(rustls_platform_verifier::Verifier::new(Arc::clone(&self.provider))?)),
        };
        Ok(Arc::clone(verifier))
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.current()?
            .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

impl fmt::Debug for Trust {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Trust").field("file", &self.file).finish_non_exhaustive()
    }
}
