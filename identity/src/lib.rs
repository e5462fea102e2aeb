//! Who is who in a cluster, by certificate and by token: the one place where either is made or believed.
//!
//! In: PEM texts, a cluster's id, claims. Out: an [`Authority`] and the certificates that it signs; [`TlsMaterial`], rustls configurations that
//! accept a certificate only if it chains to the cluster's authority *and* its URI name is `kvfleet://<cluster id>/<role>` with a role that is
//! taken there; a [`Signer`] of tokens, and the [`KeySet`] that verifies them.
//!
//! Absent: files, Secrets and renewal in time, which are the node's and the operator's; what a token's claims open; and host names. A pod
//! moves and an address lies, so no peer is believed because of where it answers.

mod authority;
mod certificate;
mod cluster_id;
mod handshake;
mod issuer;
mod name;
mod tls;
mod token;
mod verifier;

pub use authority::{Authority, IssueError, Pair};
pub use certificate::{Certificate, fingerprint};
pub use cluster_id::{ClusterId, ClusterIdError};
pub use handshake::HandshakeError;
pub use name::{Identity, IdentityError, Role};
pub use tls::{MaterialError, TlsMaterial};
pub use token::{KeySet, KeySetError, Signer, SignerError};
