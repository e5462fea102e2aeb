//! Signs certificates with a CA that any tool may have created.
//!
//! rcgen with ring reads only PKCS#8 keys, and keeps one value for each attribute type of a name. So rustls reads the key, and the CA's
//! subject is copied into each certificate byte for byte.

use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{CertificateParams, KeyIdMethod, KeyPair, PublicKeyData, SignatureAlgorithm, SigningKey};
use rustls::{
    SignatureScheme,
    crypto::ring::sign::any_supported_type,
    pki_types::{PrivateKeyDer, pem::PemObject},
    sign::Signer,
};
use x509_parser::prelude::{FromDer, ParsedExtension, SubjectPublicKeyInfo, X509Certificate};

/// The index of `issuer` in a version 3 TBSCertificate (RFC 5280, 4.1).
const ISSUER_FIELD: usize = 3;

/// Error in loading a CA's certificate or private key. No variant quotes the key.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    /// The certificate cannot be parsed.
    #[error("tls.crt holds no X.509 certificate in PEM form")]
    Certificate,
    /// The key needs a passphrase.
    #[error("tls.key is encrypted: remove the passphrase with `openssl pkey`")]
    Encrypted,
    /// The text has no PEM block with a private key.
    #[error("tls.key holds no private key: give PEM in PKCS#8, PKCS#1 or SEC1 form")]
    Missing,
    /// ring cannot sign with the key.
    #[error("tls.key is damaged or of an unsupported type: use RSA of 2048, 3072 or 4096 bits, ECDSA on P-256 or P-384, or Ed25519")]
    Unsupported,
}

pub(crate) struct IssuerKey {
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    public_key: Vec<u8>,
}

impl IssuerKey {
    pub(crate) fn from_pem(text: &str) -> Result<Self, LoadError> {
        if text.contains("BEGIN ENCRYPTED") || text.contains("4,ENCRYPTED") {
            return Err(LoadError::Encrypted);
        }
        let der = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| LoadError::Missing)?;
        Self::from_der(&der).ok_or(LoadError::Unsupported)
    }

    fn from_der(der: &PrivateKeyDer<'_>) -> Option<Self> {
        let key = any_supported_type(der).ok()?;
        let schemes = [
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
        ];
        let (signer, algorithm) = schemes
            .into_iter()
            .find_map(|(scheme, algorithm)| Some((key.choose_scheme(&[scheme])?, algorithm)))?;
        let encoded = key.public_key()?;
        let (_, info) = SubjectPublicKeyInfo::from_der(encoded.as_ref()).ok()?;
        Some(IssuerKey {
            signer,
            algorithm,
            public_key: info.subject_public_key.data.to_vec(),
        })
    }
}

impl PublicKeyData for IssuerKey {
    fn der_bytes(&self) -> &[u8] {
        &self.public_key
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl SigningKey for IssuerKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}

pub(crate) struct Issuer {
    inner: rcgen::Issuer<'static, IssuerKey>,
    /// The CA's subject in DER.
    subject: Vec<u8>,
}

impl Issuer {
    pub(crate) fn new(certificate: &X509Certificate<'_>, key: IssuerKey) -> Self {
        let mut parameters = CertificateParams::default();
        for extension in certificate.iter_extensions() {
            if let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() {
                parameters.key_identifier_method = KeyIdMethod::PreSpecified(id.0.to_vec());
            }
        }
        Issuer {
            inner: rcgen::Issuer::new(parameters, key),
            subject: certificate.subject().as_raw().to_vec(),
        }
    }

    /// Returns the certificate for `key` in PEM.
    pub(crate) fn sign(&self, parameters: &CertificateParams, key: &KeyPair) -> Result<String, rcgen::Error> {
        let draft = parameters.signed_by(key, &self.inner)?;
        let Ok([body, algorithm, _]) = <[Vec<u8>; 3]>::try_from(elements(draft.der())?) else {
            return Err(rcgen::Error::CouldNotParseCertificate);
        };
        let mut fields = elements(&body)?;
        let issuer = fields.get_mut(ISSUER_FIELD).ok_or(rcgen::Error::CouldNotParseCertificate)?;
        issuer.clone_from(&self.subject);
        let body = sequence(&fields);
        let signature = self.inner.key().sign(&body)?;
        let signature = yasna::construct_der(|writer| writer.write_bitvec_bytes(&signature, signature.len() * 8));
        let block = Pem::new("CERTIFICATE", sequence(&[body, algorithm, signature]));
        Ok(pem::encode_config(&block, EncodeConfig::new().set_line_ending(LineEnding::LF)))
    }
}

/// Splits a DER sequence into its encoded elements.
fn elements(sequence: &[u8]) -> Result<Vec<Vec<u8>>, rcgen::Error> {
    yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|element| element.read_der()))
        .map_err(|_| rcgen::Error::CouldNotParseCertificate)
}

fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| writer.write_sequence(|writer| elements.iter().for_each(|element| writer.next().write_der(element))))
}
