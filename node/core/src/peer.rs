//! RPC transport between the members of a shard, over mutual TLS.
//!
//! It sends opaque bodies, which `raft` encodes, with a deadline, and passes incoming requests to this member's [`PeerService`]. An error
//! states whether the peer may have seen the request. Addresses are not trusted: a peer needs a certificate of the cluster, and a frame is
//! addressed to a member id, not to whoever listens at an address.
//!
//! A member keeps up to four connections to each peer, one per [`Lane`], so that votes and heartbeats never queue behind a large append or
//! a snapshot. Requests on a lane are pipelined, and responses arrive in any order. Every frame carries the sender's wall clock and latest
//! timestamp ([`ShardClock`]) and its free disk space ([`DiskSpace`]). Long bodies are compressed if that makes them shorter.

mod budget;
mod clock;
mod compression;
mod connection;
mod context;
mod disk_space;
mod error;
mod frame;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
mod hello;
mod lane;
mod link;
mod listener;
mod local_member;
mod outgoing;
mod service;
mod session;
#[cfg(all(test, tokio_unstable))]
pub(crate) mod simulated;
#[cfg(test)]
mod tests;
mod tls_dialer;
mod transport;

pub use clock::ShardClock;
pub use compression::Traffic;
pub(crate) use connection::PendingResponse;
pub use context::PeerStates;
pub use disk_space::DiskSpace;
pub use error::{CallError, PeerRefusal};
pub use frame::{MAX_FRAME_BYTES, RpcMethod};
pub use hello::FeatureLevels;
pub use lane::Lane;
pub use link::PeerAddress;
pub use local_member::{PeerInfo, TransportSettings};
pub use service::{IncomingConnection, PeerRequest, PeerService, Responder};
pub(crate) use session::LOG_STREAM;
pub use transport::{Transport, TransportError};
