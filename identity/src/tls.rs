//! Builds rustls client and server configurations for mutual TLS 1.3 from the contents of `ca.crt`, `tls.crt` and `tls.key`.

use std::{fmt, sync::Arc};

use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::Resumption,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::{NoServerSessionStorage, VerifierBuilderError},
    version::TLS13,
};

use crate::{
    name::Role,
    verifier::{CallerVerifier, MemberVerifier},
};

/// Error in loading certificates and keys. Parser messages are never included, because they may quote the key.
#[derive(Debug, thiserror::Error)]
pub enum MaterialError {
    /// A file has no PEM block of the expected type.
    #[error("{file} holds no usable {wanted} in PEM form")]
    Pem {
        /// `ca.crt`, `tls.crt` or `tls.key`.
        file: &'static str,
        /// The expected content.
        wanted: &'static str,
    },
    /// The key does not match the certificate.
    #[error("the certificates cannot be used: tls.key must be the key of tls.crt")]
    Mismatch(#[from] rustls::Error),
    /// `ca.crt` provides no trust anchor.
    #[error("the authority in ca.crt cannot be used")]
    Authority(#[from] VerifierBuilderError),
}

/// A party's own certificate and key, and the CAs that it trusts.
pub struct TlsMaterial {
    provider: Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl TlsMaterial {
    /// Parses the contents of `ca.crt`, `tls.crt` and `tls.key`.
    ///
    /// # Errors
    /// [`MaterialError`] names the invalid file and its expected content.
    pub fn from_pem(authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, MaterialError> {
        let mut roots = RootCertStore::empty();
        for authority in certificates("ca.crt", authority)? {
            roots.add(authority).map_err(|_| unusable("ca.crt", "certificate"))?;
        }
        Ok(TlsMaterial {
            provider: Arc::new(crate::crypto_provider()),
            roots: Arc::new(roots),
            chain: certificates("tls.crt", certificate)?,
            key: PrivateKeyDer::from_pem_slice(key).map_err(|_| unusable("tls.key", "private key"))?,
        })
    }

    /// Returns the configuration for connections to members of `cluster`.
    ///
    /// # Errors
    /// [`MaterialError::Mismatch`] if the key does not match the certificate.
    pub fn client(&self, cluster: impl fmt::Display) -> Result<ClientConfig, MaterialError> {
        let verifier = MemberVerifier {
            roots: Arc::clone(&self.roots),
            provider: Arc::clone(&self.provider),
            accepted: vec![Role::Member.identity(cluster)],
        };
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())?;
        // A resumed session would skip certificate verification.
        client.resumption = Resumption::disabled();
        Ok(client)
    }

    /// Returns the configuration for a port that accepts clients of `cluster` with one of these roles. To get a client's role, call
    /// [`Identity::of`](crate::Identity::of) on the first certificate of its connection.
    pub fn server(&self, cluster: impl fmt::Display, callers: &[Role]) -> Result<ServerConfig, MaterialError> {
        let accepted = callers.iter().map(|role| role.identity(&cluster)).collect();
        let verifier = CallerVerifier::new(Arc::clone(&self.roots), Arc::clone(&self.provider), accepted)?;
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_single_cert(self.chain.clone(), self.key.clone_key())?;
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(server)
    }
}

fn certificates(file: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, MaterialError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    found
        .ok()
        .filter(|found| !found.is_empty())
        .ok_or_else(|| unusable(file, "certificate"))
}

fn unusable(file: &'static str, wanted: &'static str) -> MaterialError {
    MaterialError::Pem { file, wanted }
}

#[cfg(test)]
mod tests {
    use rustls::sign::{CertifiedKey, SingleCertAndKey};

    use super::*;
    use crate::{Authority, handshake::handshake};

    const MEMBER: &str = "kvfleet://one/member";

    fn material(authority: &Authority, identity: &str) -> TlsMaterial {
        let own = authority.issue(identity, &[], None).unwrap();
        let trusted = authority.pair().certificate.as_bytes();
        TlsMaterial::from_pem(trusted, own.certificate.as_bytes(), own.key.as_bytes()).unwrap()
    }

    /// Runs a handshake between `caller` and a server that accepts members of cluster `one`.
    fn connect(caller: &TlsMaterial, server: &TlsMaterial) -> Result<(), rustls::Error> {
        handshake(caller.client("one").unwrap(), server.server("one", &[Role::Member]).unwrap())
    }

    #[test]
    fn only_the_right_role_of_the_same_cluster_is_accepted() {
        let authority = Authority::create("one", None).unwrap();
        let member = material(&authority, MEMBER);
        connect(&member, &member).unwrap();
        for name in ["kvfleet://two/member", "kvfleet://one/operator"] {
            let other = material(&authority, name);
            for result in [connect(&other, &member), connect(&member, &other)] {
                let error = result.unwrap_err().to_string();
                let expected = format!("the certificate is for {name}, but this connection accepts only {MEMBER}");
                assert!(error.contains(&expected), "{error}");
            }
        }
        let same_name_ca = material(&Authority::create("one", None).unwrap(), MEMBER);
        assert!(connect(&same_name_ca, &member).is_err() && connect(&member, &same_name_ca).is_err());
    }

    #[test]
    fn bundle_trusts_two_cas_with_same_name() {
        let authorities = [(); 2].map(|()| Authority::create("one", None).unwrap());
        let bundle: String = authorities.iter().map(|authority| authority.pair().certificate.as_str()).collect();
        let [old, new] = authorities.map(|authority| {
            let own = authority.issue(MEMBER, &[], None).unwrap();
            TlsMaterial::from_pem(bundle.as_bytes(), own.certificate.as_bytes(), own.key.as_bytes()).unwrap()
        });
        connect(&old, &new).unwrap();
        connect(&new, &old).unwrap();
    }

    #[test]
    fn error_names_the_invalid_file() {
        let authority = Authority::create("one", None).unwrap();
        let [one, other] = [(); 2].map(|()| authority.issue(MEMBER, &[], None).unwrap());
        let trusted = authority.pair().certificate.as_bytes();
        let read = |certificate: &str, key: &str| TlsMaterial::from_pem(trusted, certificate.as_bytes(), key.as_bytes());
        let error = read("", &one.key).err().unwrap().to_string();
        assert_eq!(error, "tls.crt holds no usable certificate in PEM form");
        let error = read(&one.certificate, "x").err().unwrap().to_string();
        assert_eq!(error, "tls.key holds no usable private key in PEM form");
        let mixed = read(&one.certificate, &other.key).unwrap();
        assert!(matches!(mixed.client("one"), Err(MaterialError::Mismatch(_))));
    }

    #[test]
    fn certificate_without_its_private_key_is_rejected() {
        let authority = Authority::create("one", None).unwrap();
        let [member, other] = [(); 2].map(|()| material(&authority, MEMBER));
        let key = rustls::crypto::ring::sign::any_supported_type(&other.key).unwrap();
        let copied = Arc::new(SingleCertAndKey::from(CertifiedKey::new(member.chain.clone(), key)));
        let client = member.client("one").unwrap();
        let server = member.server("one", &[Role::Member]).unwrap();
        let mut bad_client = client.clone();
        let mut bad_server = server.clone();
        bad_client.client_auth_cert_resolver = copied.clone();
        bad_server.cert_resolver = copied;
        for result in [handshake(bad_client, server), handshake(client, bad_server)] {
            assert_eq!(result, Err(rustls::CertificateError::BadSignature.into()));
        }
    }
}
