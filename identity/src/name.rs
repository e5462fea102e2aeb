//! Parses the identity in a certificate, which is its URI name `kvfleet://<cluster id>/<role>`. The `verifier` module decides whether the
//! certificate is trusted.

use std::{fmt, str::FromStr};

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::cluster_id::ClusterId;

const SCHEME: &str = "kvfleet://";

/// The role of a certificate's holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A member of the cluster. May use the peer port, and read on the admin port.
    Member,
    /// The cluster's operator. May use only the admin port.
    Operator,
    /// A backup agent. May copy tenants on the admin port.
    Backup,
    /// A restore. May copy and load tenants on the admin port.
    Transfer,
}

impl Role {
    /// Returns the URI name of this role in a cluster. `cluster` is generic because the operator has the id only as text.
    #[must_use]
    pub fn identity(self, cluster: impl fmt::Display) -> String {
        let role = match self {
            Role::Member => "member",
            Role::Operator => "operator",
            Role::Backup => "backup",
            Role::Transfer => "transfer",
        };
        format!("{SCHEME}{cluster}/{role}")
    }
}

/// The identity that a certificate was issued to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The role in the cluster.
    pub role: Role,
}

/// Error in reading the identity of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The input is not an X.509 certificate.
    #[error("the certificate cannot be read: {reason}")]
    Unreadable {
        /// The parser's reason.
        reason: String,
    },
    /// The certificate has no `kvfleet://` URI name, or more than one.
    #[error("the certificate has {count} names of the form kvfleet://<cluster id>/<role>: it must have exactly one")]
    NotOneName {
        /// The number of such names.
        count: usize,
    },
    /// The URI is malformed.
    #[error("the name `{name}` is not of the form kvfleet://<cluster id>/<role>, with the role member, operator, backup or transfer")]
    BadName {
        /// The name.
        name: String,
    },
}

impl Identity {
    /// Returns the identity in a certificate.
    ///
    /// # Errors
    /// [`IdentityError`] unless the certificate has exactly one valid identity.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        name_from_der(certificate)?.parse()
    }
}

fn unreadable(error: impl fmt::Display) -> IdentityError {
    IdentityError::Unreadable { reason: error.to_string() }
}

/// Like [`identity_name`], for a certificate in DER form.
pub(crate) fn name_from_der(certificate: &CertificateDer<'_>) -> Result<String, IdentityError> {
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(unreadable)?;
    identity_name(&certificate)
}

/// Returns the certificate's only `kvfleet://` URI name, verbatim.
pub(crate) fn identity_name(certificate: &X509Certificate<'_>) -> Result<String, IdentityError> {
    let names = certificate.subject_alternative_name().map_err(unreadable)?;
    let uris: Vec<&str> = names
        .iter()
        .flat_map(|names| names.value.general_names.iter())
        .filter_map(|name| match name {
            GeneralName::URI(uri) if uri.starts_with(SCHEME) => Some(*uri),
            _ => None,
        })
        .collect();
    match uris.as_slice() {
        [uri] => Ok((*uri).to_owned()),
        other => Err(IdentityError::NotOneName { count: other.len() }),
    }
}

impl FromStr for Identity {
    type Err = IdentityError;

    fn from_str(name: &str) -> Result<Self, IdentityError> {
        let invalid = || IdentityError::BadName { name: name.to_owned() };
        let (cluster, role) = name
            .strip_prefix(SCHEME)
            .and_then(|rest| rest.split_once('/'))
            .ok_or_else(invalid)?;
        let role = match role {
            "member" => Role::Member,
            "operator" => Role::Operator,
            "backup" => Role::Backup,
            "transfer" => Role::Transfer,
            _ => return Err(invalid()),
        };
        Ok(Identity {
            cluster: cluster.parse().map_err(|_| invalid())?,
            role,
        })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.role.identity(self.cluster))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_uris_of_known_roles_parse() {
        let name = "kvfleet://7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11/member";
        let identity: Identity = name.parse().unwrap();
        assert_eq!(identity.role, Role::Member);
        assert_eq!(identity.to_string(), name);
        for bad in [
            "kvfleet://7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11/root",
            "kvfleet://x/member",
            "spiffe://7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11/member",
            "kvfleet://7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11",
        ] {
            assert!(bad.parse::<Identity>().is_err(), "{bad}");
        }
    }
}
