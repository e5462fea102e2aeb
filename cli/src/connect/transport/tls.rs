//! TLS to the API server.
//!
//! Like Go, it sends a client certificate of any version, and trusts a server certificate that is itself in the CA bundle.

use std::sync::Arc;

use kvfleet_identity::Certificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{self, WebPkiSupportedAlgorithms, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
    sign::{CertifiedKey, SingleCertAndKey},
};

use crate::{
    connect::kubeconfig::{schema::Cluster, variable},
    error::Error,
};

/// Parses a client certificate with its chain, and its key.
pub fn identity(certificate: &str, key: &str) -> Result<CertifiedKey, Error> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(certificate.as_bytes()).flatten().collect();
    let leaf = chain
        .first()
        .ok_or_else(|| Error::usage("the client certificate must be a PEM certificate"))?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| Error::usage("the client key must be an unencrypted PEM key"))?;
    let unsupported = |_| Error::usage("the client key must be RSA of 2,048 to 4,096 bits, ECDSA with P-256 or P-384, or Ed25519");
    let key = ring::sign::any_supported_type(&key).map_err(unsupported)?;
    // The check of rustls parses only X.509 v3.
    if key
        .public_key()
        .is_some_and(|public| !leaf.windows(public.len()).any(|part| part == public.as_ref()))
    {
        return Err(Error::usage(
            "the client key does not belong to the client certificate; use a matching pair",
        ));
    }
    Ok(CertifiedKey::new(chain, key))
}

pub fn config(cluster: &Cluster, identity: Option<CertifiedKey>) -> Result<ClientConfig, Error> {
    let builder = ClientConfig::builder_with_provider(Arc::new(kvfleet_identity::crypto_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| Error::other(format!("cannot set up TLS: {error}")))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier::new(cluster)?));
    Ok(match identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
        None => builder.with_no_client_auth(),
    })
}

#[derive(Debug)]
struct Verifier {
    /// Verifies a certificate that is not in `bundle`. `None` with `insecure-skip-tls-verify`.
    chains: Option<Arc<dyn ServerCertVerifier>>,
    bundle: Vec<(CertificateDer<'static>, Certificate)>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn new(cluster: &Cluster) -> Result<Self, Error> {
        let provider = Arc::new(kvfleet_identity::crypto_provider());
        let algorithms = provider.signature_verification_algorithms;
        let (chains, pem): (Option<Arc<dyn ServerCertVerifier>>, _) = if cluster.is_insecure {
            (None, None)
        } else if let Some(pem) = cluster.ca()?.filter(|pem| !pem.is_empty()) {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
            let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
            let verifier = verifier.map_err(|_| Error::usage("certificate-authority must hold PEM certificates"))?;
            (Some(verifier), Some(pem))
        } else {
            let unusable = |error| Error::usage(format!("cannot load the system's CAs: {error}; set certificate-authority"));
            let verifier = rustls_platform_verifier::Verifier::new(provider).map_err(unusable)?;
            (
                Some(Arc::new(verifier)),
                variable("SSL_CERT_FILE").and_then(|file| std::fs::read_to_string(file).ok()),
            )
        };
        let with_der = |parsed: Certificate| Some((CertificateDer::from_pem_slice(parsed.pem.as_bytes()).ok()?, parsed));
        let bundle = Certificate::all_in(&pem.unwrap_or_default()).filter_map(with_der).collect();
        Ok(Verifier {
            chains,
            bundle,
            algorithms,
        })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(chains) = &self.chains else {
            return Ok(ServerCertVerified::assertion());
        };
        let Some((_, trusted)) = self.bundle.iter().find(|(der, _)| der.as_ref() == leaf.as_ref()) else {
            return chains.verify_server_cert(leaf, intermediates, name, ocsp, now);
        };
        verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
        match now.as_secs().cast_signed() {
            now if now < trusted.issued => Err(CertificateError::NotValidYet.into()),
            now if now > trusted.expires => Err(CertificateError::Expired.into()),
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match self.chains {
            Some(_) => crypto::verify_tls12_signature(message, leaf, signature, &self.algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match self.chains {
            Some(_) => crypto::verify_tls13_signature(message, leaf, signature, &self.algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        schemes.extend(self.chains.is_none().then_some(SignatureScheme::ECDSA_NISTP521_SHA512));
        schemes
    }
}
