//! Issues and verifies the certificates and tokens of a cluster.
//!
//! - [`Authority`] is the cluster's CA and issues certificates.
//! - [`TlsMaterial`] builds rustls configurations. They accept a certificate only if it chains to the cluster's CA *and* its URI name is
//!   `kvfleet://<cluster id>/<role>` with an allowed role.
//! - [`Signer`] signs tokens, and [`KeySet`] verifies them.
//! - [`ExternalKeys`] verifies ServiceAccount and OIDC tokens.
//! - [`password`] checks and hashes the passwords of grants.
//! - [`ServerCertificate`] checks the certificate of the data port.
//!
//! Members never verify each other's host names, because pods move and an address proves nothing. Files, Secrets, renewal and
//! authorization by claims are up to the node and the operator.

mod authority;
mod certificate;
mod cluster_id;
mod external;
mod handshake;
mod issuer;
mod name;
pub mod password;
mod provider;
mod server;
mod tls;
mod token;
mod verifier;

pub use authority::{Authority, IssueError, Pair};
pub use certificate::{Certificate, fingerprint};
pub use cluster_id::{ClusterId, ClusterIdError};
pub use external::{ExternalKeys, ExternalKeysError, ExternalToken, ExternalTokenError};
pub use handshake::HandshakeError;
pub use name::{Identity, IdentityError, Role};
pub use provider::crypto_provider;
pub use server::{ServerCertificate, ServerCertificateError};
pub use tls::{MaterialError, TlsMaterial};
pub use token::{KeySet, KeySetError, Signer, SignerError};
