//! In-memory TLS handshakes that test a CA before any member depends on it.

use std::{fmt, net::Ipv4Addr, sync::Arc};

use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection, pki_types::ServerName};

use crate::{
    authority::{Authority, IssueError},
    name::Role,
    tls::{MaterialError, TlsMaterial},
};

/// TLS 1.3 needs two round trips, and a third after a HelloRetryRequest.
const MAX_ROUND_TRIPS: usize = 4;

/// Error in testing the certificates that a CA issues.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The CA cannot issue the certificates.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// rustls cannot load the certificates.
    #[error(transparent)]
    Material(#[from] MaterialError),
    /// One side rejects the other.
    #[error("a TLS handshake with certificates that it issued fails")]
    Rejected(#[from] rustls::Error),
}

impl Authority {
    /// Issues a member certificate for `hosts` and an operator certificate, and connects to a member with each.
    ///
    /// # Errors
    /// [`HandshakeError`], for example when the CA's name constraints exclude a name.
    pub fn test_handshakes(&self, cluster: impl fmt::Display, hosts: &[String]) -> Result<(), HandshakeError> {
        let material = |role: Role, hosts: &[String]| -> Result<TlsMaterial, HandshakeError> {
            let own = self.issue(role.identity(&cluster), hosts, None)?;
            let trusted = self.pair().certificate.as_bytes();
            Ok(TlsMaterial::from_pem(trusted, own.certificate.as_bytes(), own.key.as_bytes())?)
        };
        let member = material(Role::Member, hosts)?;
        let operator = material(Role::Operator, &[])?;
        for (caller, role) in [(&member, Role::Member), (&operator, Role::Operator)] {
            handshake(caller.client(&cluster)?, member.server(&cluster, &[role])?)?;
        }
        Ok(())
    }
}

pub(crate) fn handshake(client: ClientConfig, server: ServerConfig) -> Result<(), rustls::Error> {
    // The verifiers ignore the server name.
    let name = ServerName::IpAddress(Ipv4Addr::LOCALHOST.into());
    let mut client = Connection::from(ClientConnection::new(Arc::new(client), name)?);
    let mut server = Connection::from(ServerConnection::new(Arc::new(server))?);
    for _ in 0..MAX_ROUND_TRIPS {
        transfer(&mut client, &mut server)?;
        transfer(&mut server, &mut client)?;
        if !client.is_handshaking() && !server.is_handshaking() {
            return Ok(());
        }
    }
    Err(rustls::Error::HandshakeNotComplete)
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
    let failed = |error: std::io::Error| rustls::Error::General(error.to_string());
    let mut sent = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut sent).map_err(failed)?;
    }
    let mut rest = sent.as_slice();
    while !rest.is_empty() && to.read_tls(&mut rest).map_err(failed)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, GeneralSubtree, IsCa, KeyPair, NameConstraints};

    use super::*;
    use crate::{Certificate, Pair};

    #[test]
    fn ca_passes_only_if_name_constraints_allow_hosts() {
        let hosts = ["*.prod-peers.storage.svc".to_owned()];
        let subtree = |name: &str| vec![GeneralSubtree::DnsName(name.to_owned())];
        for (permitted_subtrees, excluded_subtrees, works) in [
            (subtree("svc"), Vec::new(), true),
            (subtree("example.com"), Vec::new(), false),
            (Vec::new(), subtree("storage.svc"), false),
        ] {
            let mut parameters = CertificateParams::default();
            let key = KeyPair::generate().unwrap();
            parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            parameters.name_constraints = Some(NameConstraints {
                permitted_subtrees,
                excluded_subtrees,
            });
            let pair = Pair {
                certificate: parameters.self_signed(&key).unwrap().pem(),
                key: key.serialize_pem(),
            };
            let authority = Authority::load(pair).unwrap();
            assert_eq!(authority.test_handshakes("id", &hosts).is_ok(), works);

            let read = |pair: &Pair| Certificate::all_in(&pair.certificate).next().unwrap();
            let leaf = read(&authority.issue("kvfleet://id/member", &hosts, None).unwrap());
            assert!(leaf.is_signed_by(&read(authority.pair())));
            assert_eq!(leaf.is_valid_under(&read(authority.pair()), 1_800_000_000), works);
        }
    }
}
