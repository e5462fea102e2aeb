//! Certificate inspection for rotation: the certificates in a bundle, their issuers and their validity.

use std::time::Duration;

use ring::digest::{SHA256, digest};
use rustls::{
    RootCertStore,
    client::verify_server_cert_signed_by_trust_anchor,
    pki_types::{CertificateDer, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};

use crate::{
    authority::{BACKDATE, with_certificate},
    name::identity_name,
};

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// A parsed certificate. Times are Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Certificate {
    /// The issue time.
    pub issued: i64,
    /// The expiry time.
    pub expires: i64,
    /// The `kvfleet://` URI name. A CA has none.
    pub identity: Option<String>,
    /// The PEM text, ending in a newline.
    pub pem: String,
}

impl Certificate {
    /// Returns the certificates in a PEM text, in order. Blocks that cannot be parsed are skipped.
    pub fn all_in(text: &str) -> impl Iterator<Item = Certificate> {
        text.split_inclusive(END).filter_map(|block| {
            let pem = format!("{}\n", block.get(block.rfind(BEGIN)?..)?);
            with_certificate(&pem, |parsed| {
                let is_own_ca = parsed.issuer().to_string().starts_with("CN=kvfleet ");
                let backdate = if is_own_ca { BACKDATE.as_secs() } else { 0 };
                Certificate {
                    issued: parsed.validity().not_before.timestamp().saturating_add_unsigned(backdate),
                    expires: parsed.validity().not_after.timestamp(),
                    identity: identity_name(parsed).ok(),
                    pem: pem.clone(),
                }
            })
        })
    }

    /// Whether the certificate names `authority` as its issuer and is signed with that key.
    #[must_use]
    pub fn is_signed_by(&self, authority: &Certificate) -> bool {
        let signed = with_certificate(&self.pem, |leaf| {
            with_certificate(&authority.pem, |authority| {
                leaf.issuer().as_raw() == authority.subject().as_raw() && leaf.verify_signature(Some(authority.public_key())).is_ok()
            })
        });
        signed.flatten() == Some(true)
    }

    /// Whether a peer that trusts `authority` accepts the chain at `now`. Unlike [`Self::is_signed_by`], this applies validity and name
    /// constraints.
    #[must_use]
    pub fn is_valid_under(&self, authority: &Certificate, now: i64) -> bool {
        let verify = || {
            let der = |certificate: &Certificate| CertificateDer::from_pem_slice(certificate.pem.as_bytes()).ok();
            let leaf = der(self)?;
            let mut roots = RootCertStore::empty();
            roots.add(der(authority)?).ok()?;
            let now = UnixTime::since_unix_epoch(Duration::from_secs(now.try_into().ok()?));
            let algorithms = crate::crypto_provider().signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&ParsedCertificate::try_from(&leaf).ok()?, &roots, &[], now, algorithms).ok()
        };
        verify().is_some()
    }

    /// Whether the extensions allow signing certificates. rustls does not check this for a trust anchor, but other TLS clients do.
    #[must_use]
    pub fn may_sign(&self) -> bool {
        let allowed = with_certificate(&self.pem, |parsed| {
            let is_ca = parsed
                .basic_constraints()
                .is_ok_and(|found| found.is_none_or(|found| found.value.ca));
            is_ca
                && parsed
                    .key_usage()
                    .is_ok_and(|found| found.is_none_or(|found| found.value.key_cert_sign()))
        });
        allowed == Some(true)
    }
}

/// The SHA-256 of a file in hex, as `sha256sum` prints it.
#[must_use]
pub fn fingerprint(content: &[u8]) -> String {
    digest(&SHA256, content).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
