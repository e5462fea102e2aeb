//! A cluster's certificate authority. Creates or loads the CA and issues certificates in PEM form. Storage and renewal are up to the
//! caller.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, PublicKeyData,
    SanType,
};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::issuer::{Issuer, IssuerKey, LoadError};

/// Certificates are valid from this long before they are issued, because members' clocks may be behind.
pub(crate) const BACKDATE: Duration = Duration::from_secs(3_600);

/// Error in loading a CA or issuing a certificate.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// A name is not valid in a certificate.
    #[error("`{name}` cannot be a name in a certificate: use a DNS name or an IP address")]
    Name {
        /// The name.
        name: String,
        /// The reason.
        source: rcgen::Error,
    },
    /// The authority's certificate or key cannot be read.
    #[error("{}", cause(.0))]
    Authority(rcgen::Error),
    /// The authority's key does not match its certificate.
    #[error("tls.key does not belong to the first certificate in tls.crt")]
    Mismatch,
    /// Signing or key generation failed.
    #[error("the certificate cannot be issued")]
    Sign(#[source] rcgen::Error),
}

/// [`IssueError`] gets no more variants, so the cause is passed as text.
fn unreadable(error: LoadError) -> IssueError {
    IssueError::Authority(rcgen::Error::PemError(error.to_string()))
}

fn cause(error: &rcgen::Error) -> String {
    match error {
        rcgen::Error::PemError(text) => text.clone(),
        other => other.to_string(),
    }
}

/// A certificate and its key, both in PEM form.
#[derive(Clone)]
pub struct Pair {
    /// The certificate.
    pub certificate: String,
    /// The private key. Keep it secret.
    pub key: String,
}

impl Pair {
    /// Whether both can be parsed and the key matches the certificate.
    #[must_use]
    pub fn belongs_together(&self) -> bool {
        let Ok(key) = IssuerKey::from_pem(&self.key) else { return false };
        let public_key = with_certificate(&self.certificate, |certificate| {
            certificate.public_key().subject_public_key.data.to_vec()
        });
        public_key.is_some_and(|public_key| public_key == key.der_bytes())
    }
}

/// A cluster's certificate authority. Anyone who holds its key can impersonate any member.
pub struct Authority {
    pair: Pair,
    issuer: Issuer,
}

impl Authority {
    /// Creates a self-signed CA. Without `validity`, it practically never expires.
    ///
    /// # Errors
    /// Fails if the system's random source is unavailable.
    pub fn create(cluster: impl fmt::Display, validity: Option<Duration>) -> Result<Self, IssueError> {
        let key = generate_key()?;
        let mut parameters = parameters(&format!("kvfleet {cluster} CA"), validity);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let pair = Pair {
            certificate: parameters.self_signed(&key).map_err(IssueError::Sign)?.pem(),
            key: key.serialize_pem(),
        };
        Authority::load(pair)
    }

    /// Loads a CA. The key may be in PKCS#8, PKCS#1 or SEC1 form. In a chain, the first certificate is the issuer.
    ///
    /// # Errors
    /// Fails if the certificate or the key cannot be parsed, or if they do not match.
    pub fn load(pair: Pair) -> Result<Self, IssueError> {
        let key = IssuerKey::from_pem(&pair.key).map_err(unreadable)?;
        let issuer = with_certificate(&pair.certificate, |certificate| Issuer::new(certificate, key))
            .ok_or_else(|| unreadable(LoadError::Certificate))?;
        if !pair.belongs_together() {
            return Err(IssueError::Mismatch);
        }
        Ok(Authority { pair, issuer })
    }

    /// Returns the authority's own certificate and key.
    #[must_use]
    pub fn pair(&self) -> &Pair {
        &self.pair
    }

    /// Issues a certificate with a new key for `identity`. It also lists `hosts` (DNS names or IP addresses), for tools that verify host
    /// names. Without `validity` it practically never expires, for setups in which nothing renews it.
    ///
    /// # Errors
    /// [`IssueError::Name`] for an invalid host name.
    pub fn issue(&self, identity: impl fmt::Display, hosts: &[String], validity: Option<Duration>) -> Result<Pair, IssueError> {
        let identity = identity.to_string();
        let mut parameters = parameters(&identity, validity);
        let invalid_name = |name: &str| {
            let name = name.to_owned();
            move |source| IssueError::Name { name, source }
        };
        let uri = identity.as_str().try_into().map_err(invalid_name(&identity))?;
        parameters.subject_alt_names.push(SanType::URI(uri));
        for host in hosts {
            parameters.subject_alt_names.push(match host.parse() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(host.as_str().try_into().map_err(invalid_name(host))?),
            });
        }
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        parameters.use_authority_key_identifier_extension = true;
        let key = generate_key()?;
        Ok(Pair {
            certificate: self.issuer.sign(&parameters, &key).map_err(IssueError::Sign)?,
            key: key.serialize_pem(),
        })
    }
}

pub(crate) fn with_certificate<T>(pem: &str, read: impl FnOnce(&X509Certificate<'_>) -> T) -> Option<T> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    Some(read(&certificate))
}

fn parameters(common_name: &str, validity: Option<Duration>) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    parameters.distinguished_name = name;
    if let Some(validity) = validity {
        let now = SystemTime::now();
        parameters.not_before = (now - BACKDATE).into();
        parameters.not_after = (now + validity).into();
    }
    parameters
}

/// Generates a P-256 key. rcgen's default is P-384, which ring computes with slower generic code in each handshake.
fn generate_key() -> Result<KeyPair, IssueError> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(IssueError::Sign)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Certificate, Role};

    const VALIDITY: Option<Duration> = Some(Duration::from_secs(86_400 * 90));

    fn authority() -> Authority {
        Authority::create("id", VALIDITY).unwrap()
    }

    #[test]
    fn generated_keys_are_p256() {
        let authority = authority();
        let leaf = authority.issue(Role::Operator.identity("id"), &[], VALIDITY).unwrap();
        for pair in [authority.pair(), &leaf] {
            assert_eq!(KeyPair::from_pem(&pair.key).unwrap().algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
        }
    }

    #[test]
    fn an_authority_signs_the_same_after_reload() {
        let created = authority();
        let loaded = Authority::load(created.pair().clone()).unwrap();
        let identity = Role::Operator.identity("id");
        let leaf = loaded.issue(&identity, &[], VALIDITY).unwrap();
        let other = authority();
        let read = |pair: &Pair| Certificate::all_in(&pair.certificate).next().unwrap();
        assert!(read(&leaf).is_signed_by(&read(created.pair())));
        assert!(!read(&leaf).is_signed_by(&read(other.pair())), "same name, different key");
        let mixed = Pair {
            certificate: created.pair().certificate.clone(),
            key: other.pair().key.clone(),
        };
        assert!(Authority::load(mixed).is_err());
        assert!(leaf.belongs_together());
        for key in ["x", other.pair().key.as_str()] {
            let mismatched = Pair {
                certificate: leaf.certificate.clone(),
                key: key.to_owned(),
            };
            assert!(!mismatched.belongs_together(), "{key}");
        }
    }

    #[test]
    fn invalid_host_is_named_in_error() {
        let error = authority().issue("kvfleet://id/member", &["ü".to_owned()], None).err().unwrap();
        assert!(error.to_string().starts_with("`ü` cannot be a name"), "{error}");
    }
}
