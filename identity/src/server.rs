//! Checks the certificate of the data port as its clients would. Unlike the cluster's own certificates, any tool may have issued it.

use std::{net::IpAddr, time::Duration};

use pem::{EncodeConfig, LineEnding, Pem};
use rustls::{
    CertificateError, RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

use crate::{Certificate, Pair, authority::with_certificate, issuer::IssuerKey};

/// Maximum number of certificates in a chain, and in a list of CAs.
const MAX_CERTIFICATES: usize = 16;
/// Maximum size of each file in bytes.
const MAX_FILE_BYTES: usize = 64 << 10;

/// The reason why a certificate cannot be served. No variant quotes the key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServerCertificateError {
    /// The file has no certificate, or a damaged one.
    #[error("{0} must hold X.509 certificates in PEM form, and one is missing or damaged")]
    Malformed(&'static str),
    /// The file is too large.
    #[error("{0} has more than {MAX_CERTIFICATES} certificates or 64 KiB: keep only what this certificate needs")]
    TooLarge(&'static str),
    /// The key is missing, encrypted or of an unsupported type.
    #[error("{0}")]
    Key(String),
    /// The key belongs to another certificate.
    #[error("tls.key does not belong to the first certificate in tls.crt: put the server's certificate first, and use its key")]
    Mismatch,
    /// The certificate has expired.
    #[error("the certificate has expired: renew it")]
    Expired,
    /// The certificate's validity has not begun.
    #[error("the certificate is not valid yet: wait, or check the issuer's clock")]
    NotYetValid,
    /// No chain leads from the certificate to one of its CAs.
    #[error("tls.crt does not lead to an unexpired CA in ca.crt: append the intermediate certificates to tls.crt, or correct ca.crt")]
    UnknownIssuer,
    /// There is no `ca.crt`, and the chain has no CA and leads to no public root.
    #[error("it has no ca.crt, and tls.crt does not lead to a public CA: append the certificates of its CAs to tls.crt, or add ca.crt")]
    NoAuthority,
    /// Verification fails for another reason.
    #[error("clients reject the certificate ({0}): it needs CA:FALSE, the usage serverAuth, and a valid chain")]
    Rejected(String),
}

/// A certificate chain with its key, and the CAs that its clients are to trust.
#[derive(Clone, PartialEq, Eq)]
pub struct ServerCertificate {
    leaf: Certificate,
    intermediates: Vec<Certificate>,
    key: String,
    authorities: Vec<Certificate>,
}

impl ServerCertificate {
    /// Parses the contents of `tls.crt`, `tls.key` and `ca.crt`. An empty `ca.crt` means that clients use their system's CAs.
    ///
    /// # Errors
    /// Fails if a file is malformed or the key does not match. [`Self::check`] does the checks that depend on the time.
    pub fn from_pem(chain: &str, key: &str, authorities: &str) -> Result<Self, ServerCertificateError> {
        let mut chain = certificates("tls.crt", chain)?.into_iter();
        let leaf = chain.next().ok_or(ServerCertificateError::Malformed("tls.crt"))?;
        if der(&leaf).is_none_or(|der| ParsedCertificate::try_from(&der).is_err()) {
            return Err(ServerCertificateError::Rejected(
                "it is not X.509 version 3, or has an unknown critical extension".to_owned(),
            ));
        }
        let pair = Pair {
            certificate: leaf.pem.clone(),
            key: normalize(bounded("tls.key", key)?),
        };
        IssuerKey::from_pem(&pair.key).map_err(|error| ServerCertificateError::Key(error.to_string()))?;
        if !pair.belongs_together() {
            return Err(ServerCertificateError::Mismatch);
        }
        Ok(ServerCertificate {
            leaf,
            intermediates: chain.collect(),
            key: pair.key,
            authorities: certificates("ca.crt", authorities)?,
        })
    }

    /// Checks the validity at `now`, in Unix seconds, and the chain if the CAs are known.
    ///
    /// # Errors
    /// The reason why clients would reject the certificate.
    pub fn check(&self, now: i64) -> Result<(), ServerCertificateError> {
        let not_before = with_certificate(&self.leaf.pem, |parsed| parsed.validity().not_before.timestamp());
        if self.leaf.expires <= now {
            Err(ServerCertificateError::Expired)
        } else if not_before > Some(now) {
            Err(ServerCertificateError::NotYetValid)
        } else if self.authorities.is_empty() {
            Ok(())
        } else {
            self.verify(&self.authorities, now)
        }
    }

    /// Verifies the chain as a client that trusts `authorities` does at `now`, in Unix seconds.
    ///
    /// # Errors
    /// The reason why that client rejects it.
    pub fn verify(&self, authorities: &[Certificate], now: i64) -> Result<(), ServerCertificateError> {
        let mut roots = RootCertStore::empty();
        // rustls ignores the expiry of a trust anchor, but OpenSSL and Go do not.
        roots.add_parsable_certificates(authorities.iter().filter(|authority| now < authority.expires).filter_map(der));
        let leaf = der(&self.leaf).ok_or(ServerCertificateError::Malformed("tls.crt"))?;
        let intermediates: Vec<_> = self.intermediates.iter().filter_map(der).collect();
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now.try_into().unwrap_or_default()));
        let algorithms = crate::crypto_provider().signature_verification_algorithms.all;
        ParsedCertificate::try_from(&leaf)
            .and_then(|leaf| verify_server_cert_signed_by_trust_anchor(&leaf, &roots, &intermediates, now, algorithms))
            .map_err(|error| match error {
                rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                    ServerCertificateError::UnknownIssuer
                }
                other => ServerCertificateError::Rejected(other.to_string()),
            })
    }

    /// Completes the CAs, so that they alone verify the certificate at `now`. OpenSSL by default needs a root, so that is added if the chain
    /// or `public_roots` has it. Without any root or `ca.crt`, the last CA of the chain is used.
    ///
    /// # Errors
    /// Fails if no CA is known.
    pub fn with_roots(mut self, public_roots: &[CertificateDer<'_>], now: i64) -> Result<Self, ServerCertificateError> {
        let is_root = |certificate: &&Certificate| certificate.is_signed_by(certificate);
        // A client also builds the chain from the intermediates in its bundle.
        let mut whole = self.clone();
        whole.intermediates.extend_from_slice(&self.authorities);
        let verifies = |authority: &&Certificate| whole.verify(std::slice::from_ref(authority), now).is_ok();
        if self.authorities.iter().filter(is_root).any(|root| verifies(&root)) {
            return Ok(self);
        }
        let chain = || std::iter::once(&whole.leaf).chain(&whole.intermediates);
        let public = named_issuers(chain(), public_roots);
        let roots = public.iter().chain(chain().filter(is_root));
        self.authorities.extend(roots.filter(verifies).cloned());
        self.authorities.dedup();
        self.authorities.truncate(MAX_CERTIFICATES);
        if self.authorities.is_empty() {
            let last = whole
                .intermediates
                .iter()
                .rfind(verifies)
                .ok_or_else(|| match whole.verify(&[], now) {
                    Err(rejected @ ServerCertificateError::Rejected(_)) => rejected,
                    _ => ServerCertificateError::NoAuthority,
                });
            self.authorities.push(last?.clone());
        }
        Ok(self)
    }

    /// Whether the certificate is valid for `host`: a DNS name, an IP address, or a wildcard that it lists too.
    #[must_use]
    pub fn covers(&self, host: &str) -> bool {
        let matches = || {
            let leaf = der(&self.leaf)?;
            let name = ServerName::try_from(host).ok()?;
            verify_server_name(&ParsedCertificate::try_from(&leaf).ok()?, &name).ok()
        };
        matches().is_some() || (host.starts_with("*.") && self.hosts().iter().any(|own| own.eq_ignore_ascii_case(host)))
    }

    /// Returns the DNS names and IP addresses that the certificate lists, in order.
    #[must_use]
    pub fn hosts(&self) -> Vec<String> {
        let host = |name: &GeneralName<'_>| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                Some(v4.or(<[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()?.to_string())
            }
            _ => None,
        };
        let hosts = with_certificate(&self.leaf.pem, |parsed| {
            let names = parsed.subject_alternative_name().ok()??;
            Some(names.value.general_names.iter().filter_map(host).collect())
        });
        hosts.flatten().unwrap_or_default()
    }

    /// Returns the server's own certificate.
    #[must_use]
    pub fn leaf(&self) -> &Certificate {
        &self.leaf
    }

    /// Returns the last certificate of the chain.
    #[must_use]
    pub fn top(&self) -> &Certificate {
        self.intermediates.last().unwrap_or(&self.leaf)
    }

    /// Returns the certificates of `ca.crt`.
    #[must_use]
    pub fn authorities(&self) -> &[Certificate] {
        &self.authorities
    }

    /// Returns the chain and the key, with LF line endings.
    #[must_use]
    pub fn pair(&self) -> Pair {
        let chain = std::iter::once(&self.leaf).chain(&self.intermediates);
        Pair {
            certificate: chain.map(|certificate| certificate.pem.as_str()).collect(),
            key: self.key.clone(),
        }
    }
}

/// Returns the roots that a certificate of `chain` names as its issuer.
fn named_issuers<'a>(chain: impl Iterator<Item = &'a Certificate>, roots: &[CertificateDer<'_>]) -> Vec<Certificate> {
    let issuer = |certificate: &Certificate| with_certificate(&certificate.pem, |parsed| parsed.issuer().as_raw().to_vec());
    let names: Vec<Vec<u8>> = chain.filter_map(issuer).collect();
    let is_named = |der: &[u8]| parse_x509_certificate(der).is_ok_and(|(_, root)| names.iter().any(|name| name == root.subject().as_raw()));
    let blocks: Vec<_> = roots
        .iter()
        .filter(|root| is_named(root))
        .map(|root| Pem::new("CERTIFICATE", root.to_vec()))
        .collect();
    Certificate::all_in(&encode(&blocks)).collect()
}

fn der(certificate: &Certificate) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(certificate.pem.as_bytes()).ok()
}

fn bounded<'t>(file: &'static str, text: &'t str) -> Result<&'t str, ServerCertificateError> {
    if text.len() > MAX_FILE_BYTES {
        return Err(ServerCertificateError::TooLarge(file));
    }
    Ok(text)
}

fn encode(blocks: &[Pem]) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    blocks.iter().map(|block| pem::encode_config(block, config)).collect()
}

/// Returns the PEM blocks of `text` without indentation and carriage returns, or nothing if one is damaged.
fn normalize(text: &str) -> String {
    encode(&pem::parse_many(text).unwrap_or_default())
}

fn certificates(file: &'static str, text: &str) -> Result<Vec<Certificate>, ServerCertificateError> {
    let found: Vec<Certificate> = Certificate::all_in(&normalize(bounded(file, text)?)).collect();
    if found.len() > MAX_CERTIFICATES {
        Err(ServerCertificateError::TooLarge(file))
    } else if found.len() != text.matches("BEGIN CERTIFICATE").count() || found.is_empty() != text.trim().is_empty() {
        Err(ServerCertificateError::Malformed(file))
    } else {
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::{ServerCertificateError::*, *};
    use crate::Authority;

    const DAY: Option<Duration> = Some(Duration::from_secs(86_400));

    fn issue(hosts: &[&str]) -> (Pair, String) {
        let authority = Authority::create("test", DAY).unwrap();
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let pair = authority.issue("kvfleet://test/data", &hosts, DAY).unwrap();
        (pair, authority.pair().certificate.clone())
    }

    #[test]
    fn each_defect_has_its_own_error() {
        let (own, ca) = issue(&["a"]);
        let (other, other_ca) = issue(&["a"]);
        let now = Certificate::all_in(&own.certificate).next().unwrap().issued;
        let check = |chain: &str, key: &str, ca: &str, now| ServerCertificate::from_pem(chain, key, ca)?.check(now);
        let chain = own.certificate.as_str();
        let key = own.key.as_str();
        assert_eq!(check(chain, key, &ca, now), Ok(()));
        assert_eq!(check(chain, key, "", now), Ok(()));
        assert_eq!(check(chain, key, "", now + 86_400), Err(Expired));
        assert_eq!(check(chain, key, "", now - 7_200), Err(NotYetValid));
        assert_eq!(check(chain, &other.key, &ca, now), Err(Mismatch));
        assert_eq!(check(&format!("{ca}{chain}"), key, &ca, now), Err(Mismatch));
        assert_eq!(check(chain, key, &other_ca, now), Err(UnknownIssuer));
        assert_eq!(check("", key, &ca, now), Err(Malformed("tls.crt")));
        assert_eq!(check(chain, key, "nonsense", now), Err(Malformed("ca.crt")));
        assert_eq!(check(&format!("{chain}{ca:.99}"), key, &ca, now), Err(Malformed("tls.crt")));
        assert_eq!(check(chain, key, &ca.repeat(17), now), Err(TooLarge("ca.crt")));
        assert!(matches!(check(chain, "", &ca, now), Err(Key(text)) if text.contains("no private key")));
    }

    #[test]
    fn chain_needs_its_intermediate_and_gets_its_root() {
        let parameters = |name: &str| {
            let mut parameters = CertificateParams::default();
            parameters.distinguished_name.push(DnType::CommonName, name);
            parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            parameters
        };
        let root = CertifiedIssuer::self_signed(parameters("root"), KeyPair::generate().unwrap()).unwrap();
        let middle = CertifiedIssuer::signed_by(parameters("middle"), KeyPair::generate().unwrap(), &root).unwrap();
        let key = KeyPair::generate().unwrap();
        let leaf = CertificateParams::new(["a".to_owned()]).unwrap().signed_by(&key, &middle).unwrap();
        let read = |chain: &str| ServerCertificate::from_pem(chain, &key.serialize_pem(), &root.pem()).unwrap();
        assert_eq!(read(&leaf.pem()).check(1_800_000_000), Err(UnknownIssuer));
        let whole = read(&(leaf.pem() + &middle.pem()));
        assert_eq!(whole.check(1_800_000_000), Ok(()));
        assert_eq!(whole.top().pem, middle.pem());

        let public = [root.der().clone()];
        let [leaf, middle, root] = [leaf.pem(), middle.pem(), root.pem()];
        for (chain, given, public, expected) in [
            (format!("{leaf}{middle}"), "", &public[..], Ok(root.clone())),
            (format!("{leaf}{middle}{root}"), "", &[], Ok(root.clone())),
            (format!("{leaf}{middle}"), "", &[], Ok(middle.clone())),
            (format!("{leaf}{middle}{root}"), &middle, &[], Ok(format!("{middle}{root}"))),
            (leaf.clone(), &middle, &public, Ok(format!("{middle}{root}"))),
            (format!("{leaf}{middle}"), &root, &public, Ok(root.clone())),
            (leaf.clone(), "", &public, Err(NoAuthority)),
            (format!("{leaf}{root}"), "", &[], Err(NoAuthority)),
        ] {
            let read = ServerCertificate::from_pem(&chain, &key.serialize_pem(), given).unwrap();
            let bundle = |own: ServerCertificate| own.authorities.into_iter().map(|one| one.pem).collect::<String>();
            assert_eq!(read.with_roots(public, 1_800_000_000).map(bundle), expected);
        }
    }

    #[test]
    fn wildcard_covers_one_label() {
        let hosts = ["*.example.org", "prod.apps.svc", "192.0.2.7"];
        let (own, ca) = issue(&hosts);
        let certificate = ServerCertificate::from_pem(&own.certificate, &own.key, &ca).unwrap();
        assert_eq!(certificate.hosts(), hosts);
        for host in hosts.into_iter().chain(["kv.example.org", "PROD.apps.svc"]) {
            assert!(certificate.covers(host), "{host}");
        }
        for host in ["example.org", "a.kv.example.org", "*.kv.example.org", "prod.apps", "192.0.2.8", ""] {
            assert!(!certificate.covers(host), "{host}");
        }
    }

    #[test]
    fn line_endings_and_indentation_are_ignored() {
        let (own, ca) = issue(&["a"]);
        let messy = |text: &str| format!("\u{FEFF}{}", text.replace('\n', " \r\n  "));
        let read = ServerCertificate::from_pem(&messy(&own.certificate), &messy(&own.key), &messy(&ca));
        assert!(read == ServerCertificate::from_pem(&own.certificate, &own.key, &ca) && read.is_ok());
    }
}
